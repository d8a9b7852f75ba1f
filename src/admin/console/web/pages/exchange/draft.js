// A message that the user writes, and its publication.

import { post, send } from '../../lib/api.js';
import { h } from '../../lib/dom.js';
import { openAction } from '../../ui/dialog.js';
import { Entries } from '../../ui/entries.js';
import { Form, fields } from '../../ui/form.js';
import { exchangeUrl } from '../../ui/objects.js';
import { code } from '../../ui/parts.js';

/** @import {Named} from '../../ui/objects.js' */

const PROPERTIES = {
  content_type: 'string',
  content_encoding: 'string',
  correlation_id: 'string',
  message_id: 'string',
  reply_to: 'string',
  expiration: 'string',
  priority: 'number',
  timestamp: 'number',
  type: 'string',
  app_id: 'string',
};

/** It outlives its dialog, so that a message can be sent again. */
export class Draft {
  headers = Entries.ofHeaders();
  #form = new Form({ payload: '', base64: '', persistent: 'on' });
  #properties = Entries.ofJson('property', PROPERTIES);

  /** @param {Named} exchange @param {string} routing_key @param {() => void} [done] */
  publish(exchange, routing_key, done) {
    const form = this.#form;
    const request = () => {
      const { payload, base64, persistent } = form.values;
      const properties = {
        ...this.#properties.value(),
        delivery_mode: persistent ? 2 : 1,
        headers: this.headers.value(),
      };
      return post(`${exchangeUrl(exchange)}/publish`, {
        routing_key,
        payload,
        payload_encoding: base64 ? 'base64' : 'string',
        typed: true,
        properties,
      });
    };
    form.error = '';
    openAction({
      title: 'Publish a message',
      form,
      done,
      isWide: true,
      content: () => [
        h(
          'p.muted',
          {},
          exchange.name ? ['To exchange ', code(exchange.name), ' with routing key '] : 'To queue ',
          code(routing_key || '""'),
        ),
        form.input('payload', 'Body', { rows: 7 }),
        fields(form.checkbox('persistent', 'Persistent'), form.checkbox('base64', 'Decode from base64')),
        this.headers.view(),
        this.#properties.view(),
      ],
      submit: 'Publish',
      requests: () => [request()],
      run: async () => {
        /** @type {Api.Published} */
        const { routed, duplicate } = await send(request());
        if (!routed) throw new Error('The message reached no queue, and was dropped.');
        return duplicate ? 'A queue has dropped the message as a duplicate.' : 'Published the message.';
      },
    });
  }
}

/** @param {Named} queue @param {() => void} done */
export const publishToQueue = ({ vhost, name }, done) => new Draft().publish({ vhost, name: '' }, name, done);
