// Lists and searches the messages of a queue, without affecting them.

import { h } from '../../lib/dom.js';
import { number, plural, usesUtc } from '../../lib/format.js';
import { param, setParams } from '../../lib/router.js';
import { forbids } from '../../lib/session.js';
import { shorten, visibleName } from '../../lib/text.js';
import { Form, fields, formElement } from '../../ui/form.js';
import { report } from '../../ui/notices.js';
import { queueUrl } from '../../ui/objects.js';
import { button, card, muted, noPermission, placeholder, row } from '../../ui/parts.js';
import { choiceFilter, noMatches, selectionColumn, table } from '../../ui/table.js';
import { deathsOf, headerColumn, headersOf, messageColumns, preview } from './content.js';
import { messageDetail, transferButtons } from './detail.js';
import { exportMessages } from './save.js';
import { Scan } from './scan.js';

const PER_PAGE = 50;
const LISTED_BYTES = 2048;
/** The API reads a queue only forwards, so the way to its end takes large pages with short bodies. */
const SKIMMING = { count: 2000, truncate: 160 };
const FILTERS = ['body_contains', 'routing_key', 'selector', 'state', 'died_in', 'reason'];

/** @returns {import('./scan.js').Filters} */
const currentFilters = () => ({
  ...Object.fromEntries(FILTERS.filter(param).map((name) => [name, param(name)])),
  ...start(),
});
const searchValues = () => ({
  body_contains: param('body_contains'),
  routing_key: param('routing_key'),
  selector: param('selector'),
  state: param('state'),
  offset: param('offset'),
  time: param('time'),
});

/** Where the list of a stream begins. The time is typed in the zone in which the console shows times. */
function start() {
  const time = param('time') && Date.parse(param('time') + (usesUtc() ? 'Z' : ''));
  return { ...(param('offset') && { offset: Number(param('offset')) }), ...(time && { time }) };
}

/** @param {Api.MessagePage[]} pages */
const messagesOf = (pages) => pages.flatMap((page) => page.items);
/** @param {Api.Message} message */
const idOf = (message) => message.id ?? '';

const showsNewest = () => param('order') === 'newest';

/** Keeps only the last messages, so that a long queue does not fill the tab's memory. @param {Api.MessagePage[]} pages */
function keepNewest(pages) {
  const newest = messagesOf(pages).slice(-PER_PAGE);
  for (const page of pages) page.items = page === pages.at(-1) ? newest : [];
}

/** @param {Api.Message[]} messages */
function listOptions(messages) {
  const names = new Set([param('header'), ...messages.flatMap((message) => Object.keys(headersOf(message)))]);
  /** @type {[string, string][]} */
  const headers = [...names]
    .filter(Boolean)
    .sort()
    .map((name) => [name, shorten(visibleName(name), 40)]);
  return row(
    choiceFilter('Order', 'order', [
      ['', 'Oldest first'],
      ['newest', `Newest ${PER_PAGE}`],
    ]),
    headers.length > 0 && choiceFilter('Header column', 'header', [['', 'No header column'], ...headers]),
  );
}

/** @param {Form<keyof ReturnType<typeof searchValues>>} form @param {() => void} search @param {boolean} isStream */
const searchForm = (form, search, isStream) =>
  formElement(
    search,
    fields(
      form.input('body_contains', 'Body contains'),
      form.input('routing_key', 'Routing key'),
      form.input('selector', 'Selector', { placeholder: "region = 'EU'" }),
      isStream
        ? [
            form.input('offset', 'From offset', { type: 'number', min: 0 }),
            form.input('time', 'From time', { type: 'datetime-local', step: 1 }),
          ]
        : form.select('state', 'State', [
            ['', 'Ready'],
            ['unacknowledged', 'Unacknowledged'],
            ['delayed', 'Delayed'],
          ]),
      h('button', {}, 'Search'),
    ),
  );

/** @param {AbortSignal} lifetime @param {import('../../ui/objects.js').Named} queue @param {{onReload?: () => void, isStream?: () => boolean}} options */
export function messageBrowser(lifetime, queue, { onReload, isStream = () => false } = {}) {
  const form = new Form(searchValues());
  /** @type {Set<string>} */
  const selection = new Set();
  /** @type {Scan<Api.MessagePage>} */
  let scan;
  /** The cursors of the pages up to the shown one, without the first. @type {string[]} */
  let cursors = [];
  /** @type {{id: string, view: () => import('../../lib/dom.js').Child} | undefined} */
  let opened;
  let loadedFilters = '';
  let isNewest = false;

  /** @param {string[]} wanted */
  function load(wanted) {
    const request = { paged: true, typed: true, truncate: LISTED_BYTES, after: wanted.at(-1), ...currentFilters() };
    scan?.stop();
    const url = `${queueUrl(queue)}/browse`;
    isNewest = showsNewest();
    scan = isNewest
      ? new Scan(lifetime, url, () => ({ ...request, ...SKIMMING }), keepNewest)
      : new Scan(
          lifetime,
          url,
          (pages) => messagesOf(pages).length < PER_PAGE && { ...request, count: PER_PAGE - messagesOf(pages).length },
        );
    [cursors, opened] = [wanted, undefined];
    selection.clear();
    void scan.run();
  }

  function reload() {
    loadedFilters = '';
    onReload?.();
  }

  function search() {
    loadedFilters = '';
    setParams(form.values);
  }

  /** @param {Api.Message} message */
  function open(message) {
    const close = () => {
      opened = undefined;
    };
    opened = {
      id: idOf(message),
      view: messageDetail(lifetime, queue, message, { state: currentFilters().state, close, changed: reload }),
    };
  }

  /** @param {number} count */
  function pager(count) {
    if (isNewest) return count > 0 && h('div.pager', {}, muted(`The last ${plural(count, 'message')}, newest first`));
    const [next, first] = [scan.isDone && scan.pages.at(-1)?.next, cursors.length * PER_PAGE];
    return (
      (count > 0 || first > 0) &&
      h(
        'div.pager',
        {},
        muted(count && (next || first) ? `${number(first + 1)}–${number(first + count)}` : plural(count, 'message')),
        first > 0 && button('Previous', () => load(cursors.slice(0, -1))),
        next && button('Next', () => load([...cursors, next])),
      )
    );
  }

  function view() {
    if (forbids('read', queue)) return card('', noPermission(forbids('read', queue)));
    const filters = currentFilters();
    if (loadedFilters !== JSON.stringify(filters)) {
      loadedFilters = JSON.stringify(filters);
      form.values = searchValues();
      load([]);
    } else if (isNewest !== showsNewest()) load([]);
    // The newest messages are not known until the scan has reached the end.
    const messages = isNewest ? messagesOf(scan.isComplete ? scan.pages : []).reverse() : messagesOf(scan.pages);
    const [canRetry, isFiltered] = [messages.some((message) => deathsOf(message).length), loadedFilters !== '{}'];
    const suffix = selection.size ? `${selection.size} selected` : isFiltered ? 'matching' : 'all';
    const isApplied = JSON.stringify(form.values) === JSON.stringify(searchValues());
    const denied = isApplied || selection.size ? '' : 'Press Search to apply the filter first.';
    const canChange = filters.state !== 'unacknowledged' && !isStream();
    const chosen = selection.size ? { ids: [...selection], ...(filters.state && { state: filters.state }) } : filters;
    const list = table(messages, {
      label: 'Messages',
      key: idOf,
      isSelected: (message) => message.id === opened?.id,
      columns: [
        canChange && selectionColumn(messages, selection, idOf, preview),
        ...messageColumns(open, canRetry, messages),
        !!param('header') && headerColumn(param('header')),
      ],
      empty:
        scan.isComplete &&
        (isFiltered
          ? noMatches()
          : placeholder(
              'queue',
              'There are no ready messages',
              'Messages that consumers hold have the state Unacknowledged, and those that wait for a time or a retry have the state Delayed.',
            )),
    });
    return [
      card(
        'Messages',
        [searchForm(form, search, isStream()), listOptions(messages), scan.view(), list, pager(messages.length)],
        button('Refresh', reload, { kind: 'quiet' }),
        messages.length > 0 &&
          button(`Export ${suffix}`, () => report(exportMessages(lifetime, queue, chosen), 'Exported the messages.'), {
            denied,
          }),
        messages.length > 0 &&
          canChange &&
          transferButtons(queue, chosen, {
            canRetry,
            suffix,
            denied,
            changed: reload,
          }),
      ),
      opened?.view(),
    ];
  }

  return { view, reload };
}
