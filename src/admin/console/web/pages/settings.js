// The configuration's state, definitions, snapshots, prepared transactions and the display of times.

import { get, path, post, put, remove, respond } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { bytes, dateTime, number, setUtc, usesUtc } from '../lib/format.js';
import { EVERY, Poll } from '../lib/poll.js';
import { param } from '../lib/router.js';
import { can, clusterName, lacks, session } from '../lib/session.js';
import { openAction, openDialog } from '../ui/dialog.js';
import { openWithPreview } from '../ui/preview.js';
import { Form } from '../ui/form.js';
import { inVhost, objectLink } from '../ui/objects.js';
import {
  button,
  callout,
  card,
  code,
  commaList,
  download,
  facts,
  heading,
  loaded,
  named,
  preformatted,
  status,
} from '../ui/parts.js';
import { numeric, pagedTable, pageQuery } from '../ui/table.js';

const scope = () => (param('vhost') ? ['the virtual host ', named(param('vhost'))] : 'the whole broker');

/** @param {Record<string, string[]>} lists The items by their titles. */
const itemLists = (lists) =>
  Object.entries(lists).map(
    ([title, names]) =>
      names.length > 0 &&
      h(
        'details',
        { open: names.length <= 20 },
        h('summary', {}, `${title} (${number(names.length)})`),
        preformatted(title, names.join('\n')),
      ),
  );

/** Shows a result that a notice is too brief for. @param {string} title @param {string} summary @param {Record<string, string[]>} lists */
function showOmissions(title, summary, lists) {
  const lifetime = new AbortController();
  openDialog(title, lifetime, { class: 'wide' }, () => [
    h('h2', {}, title),
    callout('warning', summary),
    itemLists(lists),
    h(
      'div.dialog-actions',
      {},
      button('Close', () => lifetime.abort()),
    ),
  ]);
}

export function exportDefinitions() {
  const form = new Form({ secrets: '' });
  const request = () => get(inVhost('definitions') + (form.values.secrets ? '?secrets=true' : ''));
  /** @type {string[]} */
  let incomplete = [];
  openAction({
    title: 'Export definitions',
    form,
    content: () => [
      h('p', {}, 'This saves the definitions of ', scope(), '.'),
      !param('vhost') && h('p', {}, "The file contains the hashes of the users' passwords, so keep it secret."),
      form.checkbox('secrets', 'Include the passwords of bridges, which an import needs to create them'),
    ],
    submit: 'Export definitions',
    requests: () => [request()],
    async run() {
      const text = await (await respond(request())).text();
      download('definitions.json', [new Blob([text])]);
      ({ incomplete } = JSON.parse(text));
      return incomplete.length ? 'Exported a part of the definitions.' : 'Exported the definitions.';
    },
    done: () =>
      incomplete.length &&
      showOmissions('The export is incomplete', 'An import of this file will not restore these items.', {
        'Not in the file': incomplete,
      }),
  });
}

/** What an import does not restore. @param {Api.Imported} result */
const omissions = ({ differing, left_out, incomplete = [] }) => ({
  'Different, but left as they are': differing,
  Skipped: left_out,
  'Not in the file': incomplete,
});

/** @param {Api.Imported} result */
const hasOmissions = (result) => Object.values(omissions(result)).some((names) => names.length > 0);

/** @param {Api.Imported} result */
function dryRun(result) {
  const { made, changed, warnings = [], paused = [], unchanged } = result;
  const summary = `${number(made.length)} to create, ${number(changed.length)} to change, ${number(unchanged)} unchanged.`;
  return [
    hasOmissions(result) || warnings.length ? callout('warning', summary) : h('p', {}, summary),
    itemLists({
      'To be created': made,
      'To be changed': changed,
      ...omissions(result),
      'Behaves differently than in RabbitMQ': warnings,
      'Bridges that start paused': paused,
    }),
  ];
}

export function importDefinitions() {
  const url = inVhost('definitions');
  /** @type {File | undefined} */
  let file;
  /** @type {Api.Imported | undefined} The latest preview. */
  let result;
  openWithPreview(
    {
      title: 'Import definitions',
      content: () => [
        h('p', {}, 'This imports an export of Fairlead or RabbitMQ into ', scope(), '.'),
        h(
          'label.field',
          {},
          'Definitions file',
          h('input', {
            type: 'file',
            required: true,
            onchange: ({ target }) => {
              file = target.files?.[0];
            },
          }),
        ),
      ],
      submit: 'Import',
      requests: () => [post(url, file)],
      get success() {
        return result && hasOmissions(result) ? 'Imported a part of the definitions.' : 'Imported the definitions.';
      },
      done: () =>
        result &&
        hasOmissions(result) &&
        showOmissions('The import is incomplete', 'Everything was imported except these items.', omissions(result)),
    },
    {
      details(/** @type {Api.Imported} */ previewed) {
        result = previewed;
        return dryRun(previewed);
      },
    },
  );
}

/** @param {Api.Configuration} configuration */
const configurationState = ({ error, files, loaded_at, waiting_for_restart }) => [
  error && callout('warning', h('strong', {}, 'The last reload was refused. '), error.message),
  waiting_for_restart.length > 0 &&
    callout('warning', 'These changes need a restart: ', commaList(waiting_for_restart.map(code))),
  facts([
    ['Loaded', dateTime(loaded_at)],
    ['Files', files.length ? commaList(files.map(({ name }) => code(name))) : 'None; the defaults apply'],
  ]),
];

function renameCluster() {
  const form = new Form({ name: clusterName() });
  openAction({
    title: 'Set the cluster name',
    form,
    content: () =>
      form.input('name', 'Name', {
        required: true,
        hint: 'It is shown in the top bar, and is the label rabbitmq_cluster in metrics.',
      }),
    submit: 'Save name',
    requests: () => [put('cluster-name', form.values)],
    success: 'Saved the name.',
  });
}

/** @param {string} url */
function takeSnapshot(url) {
  const form = new Form({ folder: '' });
  openAction({
    title: 'Take a snapshot',
    form,
    content: () =>
      form.input('folder', 'Directory', {
        required: true,
        hint: "An absolute path on the broker's machine. The broker creates the directory.",
      }),
    submit: 'Take snapshot',
    requests: () => [post(url, form.values)],
    success: 'Started the snapshot.',
  });
}

/** @param {Api.Snapshot} snapshot */
function snapshotState({ state, folder = '', reason, copied_bytes = 0, total_bytes }) {
  if (state === 'none')
    return h(
      'p.muted',
      {},
      'A snapshot is a consistent copy of all data, including messages. This node has not taken one since it started.',
    );
  if (state === 'failed') return callout('critical', `The last snapshot failed: ${reason}`);
  return state === 'done'
    ? status('ok', 'Complete in ', code(folder))
    : status('idle', 'Copying to ', code(folder), !!total_bytes && `: ${bytes(copied_bytes)} of ${bytes(total_bytes)}`);
}

/** @param {Api.Branch} branch @param {string} verb @param {string} outcome */
function endBranchButton({ vhost, xid, global_id }, verb, outcome) {
  const ask = () =>
    openAction({
      title: `${verb} transaction`,
      isDestructive: true,
      content: () =>
        h(
          'p',
          {},
          'Do this only if the transaction manager is gone for good. Choose the outcome that the other participants have, or their data will disagree.',
        ),
      submit: `${verb} ${global_id}`,
      requests: () => [remove(`${path`branches/${vhost}/${xid}`}?outcome=${outcome}`)],
      success: 'Completed the transaction.',
    });
  return button(verb, ask, { denied: lacks('maintain'), label: `${verb} ${global_id}` });
}

/** @type {import('../shell/pages.js').Page} */
export function page({ lifetime }) {
  const snapshotUrl = session.current?.clustered ? 'cluster/backup' : 'journal/snapshot';
  /** @type {Poll<Api.Configuration>} */
  const configuration = new Poll(lifetime, () => can('monitor') && 'configuration');
  /** @type {Poll<Api.Snapshot>} */
  const snapshot = new Poll(lifetime, () => can('monitor') && snapshotUrl, EVERY.object);
  /** @type {Poll<import('../lib/api.js').Paged<Api.Branch>>} */
  const branches = new Poll(lifetime, () => inVhost('branches') + pageQuery());
  return () => [
    heading('Settings', ''),
    h(
      'div.columns',
      {},
      card(
        'Definitions',
        h('p.muted', {}, 'The topology, policies and settings of ', scope(), ' as one JSON file, without messages.'),
        button('Export', exportDefinitions, { denied: lacks('administer') }),
        button('Import', importDefinitions, { denied: lacks('administer') }),
      ),
      can('monitor') && [
        card(
          'Snapshots',
          loaded(snapshot, snapshotState),
          button('Take snapshot', () => takeSnapshot(snapshotUrl), { denied: lacks('maintain') }),
        ),
        card('Configuration', loaded(configuration, configurationState)),
      ],
      card(
        'Cluster name',
        h('p.muted', {}, named(clusterName() || 'The cluster has no name.')),
        button('Set name', renameCluster, { denied: lacks('administer') }),
      ),
      card(
        'This browser',
        h(
          'label.checkbox',
          {},
          h('input', { type: 'checkbox', checked: usesUtc(), onchange: ({ target }) => setUtc(target.checked) }),
          'Show times in UTC instead of local time',
        ),
      ),
    ),
    card(
      'Prepared transactions',
      pagedTable(branches, {
        label: 'Prepared transactions',
        key: ({ vhost, xid }) => `${xid} ${vhost}`,
        empty: 'No distributed transaction is waiting for its outcome.',
        columns: [
          { title: 'Transaction', kind: 'main', cell: ({ global_id }) => code(global_id) },
          { title: 'Branch', cell: ({ branch_id }) => code(branch_id) },
          {
            title: 'Queues',
            cell: ({ vhost, queues }) => commaList(queues.map((name) => objectLink('queue', { vhost, name }))),
          },
          numeric('Size', (branch) => bytes(branch.bytes)),
          {
            title: 'Actions',
            kind: 'actions',
            cell: (branch) => [
              endBranchButton(branch, 'Commit', 'commit'),
              endBranchButton(branch, 'Roll back', 'rollback'),
            ],
          },
        ],
      }),
    ),
  ];
}
