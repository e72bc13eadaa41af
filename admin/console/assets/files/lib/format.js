// Numbers, sizes, times and commands as text. An unknown value appears as a dash.

const hidden = /[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const orDash = (format) => (value) => (value == null ? "–" : format(value));

export const hex = (n, digits = 2) => n.toString(16).padStart(digits, "0");
export const fromBase64 = (text) => Uint8Array.from(atob(text), (c) => c.charCodeAt(0));
export const sum = (list, pick) => list.reduce((total, item) => total + (pick(item) ?? 0), 0);

// visible spells out the characters that would hide or reorder text.
export const visible = (text) => text.replace(hidden, (c) => `\\u${hex(c.codePointAt(0), 4)}`);

export const count = orDash(whole.format);
export const counted = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
/** @param {string[]} texts of which the first five are shown */
export const some = (texts) => [...texts.slice(0, 5), texts.length > 5 && `and ${count(texts.length - 5)} more`].filter(Boolean).join("; ");
export const rate = orDash((n) => `${count(n)}/s`);

export const bytes = orDash((n) => {
  const units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
  let i = 0;
  for (; n >= 999.5; i++) n /= 1000;
  return `${n.toFixed(n >= 100 || i === 0 ? 0 : 1)} ${units[i]}`;
});

/** Marks a figure that lacks a part. @type {(text: string, lacking: unknown) => string} */
export const atLeast = (text, lacking) => (lacking ? `≥ ${text}` : text);

const unitSeconds = { Y: 365 * 86400, M: 30 * 86400, D: 86400, d: 86400, h: 3600, m: 60, s: 1 };
/** Writes a time as the command line does. @type {(seconds: number, fits: (unit: number) => boolean) => string} */
function inUnit(seconds, fits) {
  const unit = [..."dhm"].find((name) => fits(unitSeconds[name])) ?? "s";
  return Math.round(Math.max(seconds, 0) / unitSeconds[unit]) + unit;
}

// period rounds. age is exact, and takes milliseconds or the protocol's notation, such as 2D.
export const period = orDash((ms) => inUnit(ms / 1000, (unit) => ms >= 2000 * unit));
export function age(limit) {
  const seconds = typeof limit === "string" ? parseInt(limit, 10) * unitSeconds[limit.at(-1)] : limit / 1000;
  return seconds > 0 ? inUnit(seconds, (unit) => seconds % unit === 0) : limit || "";
}

// parseSize reads sizes such as 20GB or 1.5 GiB, and returns the bytes as text.
export function parseSize(text) {
  const [, number, prefix, binary] = /^(\d+(?:\.\d+)?) ?(?:([kmgtp])(i)?)?b?$/i.exec(text.trim()) ?? [];
  if (!number) throw new Error(`"${text}" is not a size. Write it like 500MB or 20GB.`);
  const power = prefix ? "kmgtp".indexOf(prefix.toLowerCase()) + 1 : 0;
  return String(Math.round(number * (binary ? 1024 : 1000) ** power));
}

// parseAge reads ages such as 12h or 2w, and returns them in the protocol's notation.
export function parseAge(text) {
  const [, number, unit] = /^(\d+) ?([smhdDwMyY])$/.exec(text.trim()) ?? [];
  if (!number) throw new Error(`"${text}" is not an age. Write it like 30m, 12h, 7d or 2w.`);
  return unit === "w" ? `${number * 7}D` : number + unit.replace(/[dy]/, (c) => c.toUpperCase());
}

// quote makes one word for a shell.
function quote(word) {
  if (/^\w[\w@%+=:,./-]*$|^[@/-][\w:./-]*$/.test(word)) return word;
  if (visible(word) === word) return `'${word.replaceAll("'", "'\\''")}'`;
  const escape = (c) => Array.from(new TextEncoder().encode(c), (byte) => `\\x${hex(byte)}`).join("");
  return `$'${word.replace(/['\\]/g, (c) => escape(c)).replace(hidden, escape)}'`;
}

// command writes a command line. It omits empty flags, and repeats a flag for each item of a list.
export function command(verb, names = [], flags = {}) {
  const options = Object.entries(flags).flatMap(([flag, values]) => [values].flat()
    .filter((value) => value && !(flag === "vhost" && value === "/"))
    .map((value) => (value === true ? `--${flag}` : `--${flag} ${quote(String(value))}`)));
  const words = names.map(quote);
  const rest = names.some((name) => name.startsWith("-")) ? [...options, "--", ...words] : [...words, ...options];
  return ["millrace", verb, ...rest].join(" ");
}
