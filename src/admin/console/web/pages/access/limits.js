// The fields for the limits of a user or a virtual host.

import { put, remove } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { Form, fields } from '../../ui/form.js';

export const USER_LIMITS = {
  'max-connections': 'Connections',
  'max-channels': 'Channels',
  'max-publish-rate': 'Messages per second',
};
export const VHOST_LIMITS = {
  ...USER_LIMITS,
  'max-queues': 'Queues',
  'max-bytes': 'Bytes of messages',
  'max-stored-bytes': 'Stored bytes',
};

/** @param {Record<string, string>} labels @param {Api.Limits} limits */
export function limitFields(labels, limits = {}) {
  const names = /** @type {(keyof Api.Limits)[]} */ (Object.keys(labels));
  const before = Object.fromEntries(names.map((name) => [name, String(limits[name] ?? '')]));
  const form = new Form({ ...before });
  return {
    view: () =>
      h(
        'fieldset',
        {},
        h('legend', {}, 'Limits'),
        fields(
          names.map((name) =>
            // Each limit is a request of its own, so a value that the broker would refuse must stop the whole form.
            form.input(name, labels[name], {
              type: 'number',
              min: name === 'max-publish-rate' ? 1 : 0,
              max: Number.MAX_SAFE_INTEGER,
              placeholder: 'No limit',
            }),
          ),
        ),
      ),
    /** The requests for the limits that were changed. @param {string} url */
    requests: (url) =>
      Object.entries(form.values)
        .filter(([name, text]) => text !== before[name])
        .map(([name, text]) => (text ? put(`${url}/${name}`, { value: Number(text) }) : remove(`${url}/${name}`))),
  };
}
