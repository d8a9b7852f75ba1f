// Presentations of a message body.

const TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;
/** Deeper levels are not indented further, because the output would grow with the square of the depth. */
const DEEPEST_INDENT = 16;

/** @param {string} text */
export function isJson(text) {
  try {
    return typeof JSON.parse(text) === 'object';
  } catch {
    return false;
  }
}

/** Indents valid JSON token by token, so that numbers, key order and duplicate keys stay exact. @param {string} text */
export function indentJson(text) {
  let depth = 0;
  const newLine = (/** @type {number} */ change) => {
    depth += change;
    return `\n${'  '.repeat(Math.min(depth, DEEPEST_INDENT))}`;
  };
  const tokens = (text.match(TOKEN) ?? []).map((token) => {
    if (token === '{' || token === '[') return token + newLine(1);
    if (token === '}' || token === ']') return newLine(-1) + token;
    if (token === ',') return token + newLine(0);
    return token === ':' ? ': ' : token;
  });
  return tokens.join('');
}

/** Splits valid JSON for colouring. Punctuation and white space have an empty `kind`. @param {string} json */
export function jsonSpans(json) {
  return json.split(/("(?:[^"\\]|\\.)*"|[^\s{}[\],:"]+)/s).map((text, index, parts) => {
    if (index % 2 === 0) return { text, kind: '' };
    if (!text.startsWith('"')) return { text, kind: 'literal' };
    return { text, kind: parts[index + 1].includes(':') ? 'key' : 'string' };
  });
}

/** @param {Pick<Api.Message, 'payload' | 'payload_encoding'>} message */
export function bytesOf({ payload, payload_encoding }) {
  if (payload_encoding === 'base64') return Uint8Array.from(atob(payload), (character) => character.charCodeAt(0));
  return new TextEncoder().encode(payload);
}

/** @param {Uint8Array} bytes */
export const toBase64 = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));

/** The bytes as text, or null if they are not UTF-8. @param {Uint8Array} bytes @param {boolean} isTruncated */
export function textOf(bytes, isTruncated) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes, { stream: isTruncated });
  } catch {
    return null;
  }
}

/** Eight bytes per line, which fits the detail panel. @param {Uint8Array} bytes */
export function hexDump(bytes) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 8) {
    const line = [...bytes.subarray(offset, offset + 8)];
    const digits = line.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const letters = line.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '.')).join('');
    lines.push(`${offset.toString(16).padStart(4, '0')}  ${digits.padEnd(23)}  ${letters}`);
  }
  return lines.join('\n');
}

/** The span of words in which two texts differ, and the text around it. @param {string} original @param {string} edited */
export function difference(original, edited) {
  const [left, right] = [original, edited].map((text) => text.match(/\w{1,20}|./gsu) ?? []);
  const shortest = Math.min(left.length, right.length);
  let start = 0;
  while (start < shortest && left[start] === right[start]) start++;
  let end = 0;
  while (start + end < shortest && left.at(-1 - end) === right.at(-1 - end)) end++;
  return {
    before: left.slice(0, start).join(''),
    removed: left.slice(start, left.length - end).join(''),
    added: right.slice(start, right.length - end).join(''),
    after: left.slice(left.length - end).join(''),
  };
}

/**
 * The text of a body that is compressed or has another character set, for display only. At most `limit` bytes are
 * decompressed. Returns null if the body is not such a text.
 * @param {Uint8Array} bytes @param {{content_type?: string, content_encoding?: string}} properties @param {number} limit
 */
export async function decodedText(bytes, { content_type = '', content_encoding = '' }, limit) {
  const compression = /** @type {const} */ (['gzip', 'deflate']).find((it) => content_encoding.startsWith(it));
  const charset = /charset="?([\w-]+)/i.exec(content_type)?.[1] ?? 'utf-8';
  let [text, left] = ['', limit];
  try {
    const decoder = new TextDecoder(charset, { fatal: true });
    if (!compression) return decoder.encoding === 'utf-8' ? null : decoder.decode(bytes, { stream: true });
    const reader = new Blob([bytes.slice()]).stream().pipeThrough(new DecompressionStream(compression)).getReader();
    while (left >= 0) {
      const { value } = await reader.read();
      if (!value) return text;
      text += decoder.decode(value.subarray(0, left), { stream: true });
      left -= value.length;
    }
    await reader.cancel();
  } catch {
    // A truncated body ends with an error, and the text before it is still useful.
  }
  return text ? `${text}\n(The rest is not shown.)` : null;
}
