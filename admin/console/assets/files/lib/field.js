// One input of a dialog.
import { html } from "./html.js";

/** @typedef {string | [value: string, label: string]} Option */
/**
 * @typedef {object} FieldSpec
 * @property {string} key
 * @property {string} label
 * @property {string | string[]} [value] at the start
 * @property {string} [hint]
 * @property {string} [type] of an input, or "checkboxes"
 * @property {Option[]} [options] a checkbox shows its label as an explanation
 * @property {number} [rows] of a text area
 * @property {boolean} [required] a required choice among several begins empty
 * @property {(values: Record<string, string>) => Option[]} [patterns] offers alternatives to add to a regular expression
 */

/** @type {(option: Option) => [string, string]} */
const pairOf = (option) => (Array.isArray(option) ? option : [option, option]);

/** @param {FieldSpec} field */
const awaitsChoice = ({ options = [], required }) => Boolean(required) && options.length > 1;

/** @param {FieldSpec} field */
export const initialOf = (field) => field.value ?? (awaitsChoice(field) ? "" : pairOf(field.options?.[0] ?? "")[0]);

/** @param {Option[]} options */
const optionList = (options) => options.map(pairOf).map(([value, label]) => html`<option value=${value}>${label}</option>`);

/** @param {{field: FieldSpec, value: string[], onChange: (value: string[]) => void}} props */
function Checkboxes({ field: { label, hint, options = [] }, value, onChange }) {
  const pairs = options.map(pairOf);
  /** @param {string} name */
  const toggle = (name) => onChange(pairs.map(([o]) => o).filter((o) => value.includes(o) !== (o === name)));
  return html`
    <fieldset>
      <legend>${label}</legend>
      ${pairs.map(([name, why]) => html`
        <label><input type="checkbox" checked=${value.includes(name)} onChange=${() => toggle(name)} /> ${name}${why !== name && html`<small>${why}</small>`}</label>`)}
      ${hint && html`<small>${hint}</small>`}
    </fieldset>`;
}

/** @param {{field: FieldSpec, value: any, values?: Record<string, string>, onChange: (value: any) => void}} props */
export function Field({ field, value, values = {}, onChange }) {
  const { key, label, hint, type = "text", options, rows, required, patterns } = field;
  if (type === "checkboxes") return Checkboxes({ field, value, onChange });
  /** @param {{target: {value: string}}} event */
  const onInput = (event) => onChange(event.target.value);
  /** @param {{target: {value: string}}} event */
  const add = (event) => onChange([value, event.target.value].filter(Boolean).join("|"));
  const props = { id: `field-${key}`, value, required, "aria-describedby": hint && `hint-${key}`, onInput };
  return html`
    <div class="field ${patterns ? "pattern" : ""}">
      <label for=${props.id}>${label}</label>
      ${options
        ? html`<select ...${props}>${awaitsChoice(field) && optionList([["", "Choose…"]])}${optionList(options)}</select>`
        : rows ? html`<textarea ...${props} rows=${rows} spellcheck=${false} />`
        : html`<input ...${props} type=${type} autocapitalize="off" autocomplete=${type === "password" ? "new-password" : "off"} />`}
      ${patterns && html`<select aria-label="Add a topic to ${label}" value="" onChange=${add}>${optionList([["", "Add a topic…"], ...patterns(values)])}</select>`}
      ${hint && html`<small id="hint-${key}">${hint}</small>`}
    </div>`;
}
