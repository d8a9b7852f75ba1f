// Makes characters visible that would otherwise hide or reorder the text around them.

// The two joiners are left alone, because emoji and several scripts need them.
const INVISIBLE = /(?![\n\t\u200c]|\u200d)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** @param {string} character */
const codeOf = (character) => `‹U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')}›`;

/** Shows control and bidirectional characters, except line feeds and tabs. @param {string} text */
export const visible = (text) => text.replace(INVISIBLE, codeOf);

/** Also shows line feeds, tabs and a space at either end, which distinguish names. @param {string} name */
export const visibleName = (name) => visible(name).replace(/[\n\t]|^ | $/g, codeOf);

/** @param {string} text @param {number} length The maximum number of code points. */
export function shorten(text, length) {
  const characters = [...text.slice(0, 2 * length + 1)];
  return characters.length > length ? `${characters.slice(0, length - 1).join('')}…` : text;
}

/** Turns an identifier such as `no_consumers` into a label. @param {string} code */
export const labelOf = (code) => code.charAt(0).toUpperCase() + code.slice(1).replaceAll('_', ' ');

/** Quotes one argument for a POSIX shell. @param {string} text */
export const shellQuote = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/**
 * The parameters of a list request for a typed filter. A regular expression also matches as plain text, because names
 * may contain any character. A dot alone does not make an expression, because most names have one.
 * @param {string} name
 */
export function nameQuery(name) {
  if (!/[\\^$*+?([{|]/.test(name)) return { name };
  try {
    // Like the broker, the Unicode mode rejects stray braces. Unlike the broker, it rejects an escaped hyphen.
    new RegExp(name.replaceAll('\\-', '_'), 'u');
  } catch {
    return { name };
  }
  return { name: `${name.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')}|${name}`, use_regex: true };
}
