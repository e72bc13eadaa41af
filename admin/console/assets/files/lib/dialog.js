// The dialog through which every change goes. An action is an object:
//
//   label, title   the text of its button, and the heading of its dialog
//   right          the field of the session that allows it; "administrator" by default
//   danger         true if it destroys something
//   once           true if a repetition would harm, so a run with an unknown outcome is the last
//   fields         see field.js
//   command(v)     the same action on the command line, as one line or several; v holds the values of the fields
//   preview(v, g)  a dry run that resolves to { text, confirm }; the user must type confirm
//   run(v, g, p)   makes the change that the preview p has shown. It may resolve to { report } for the dialog, or to
//                  { note } for the page and { next } for another action. Its error has the field partly if some of
//                  the change is made, and unsure if it may be.
//
// The dialog shows the findings of the requests that go through g, a Guard.
import { session } from "./api.js";
import { Field, initialOf } from "./field.js";
import { visible } from "./format.js";
import { Findings, newGuard } from "./guard.js";
import { html, store, useLayoutEffect, useRef, useState } from "./html.js";
import { refresh } from "./live.js";
import { Command, Failure } from "./parts.js";

const typingPauseMs = 150;
const doneShownMs = 5000;
const opened = store(null);
const done = store(null);
addEventListener("hashchange", () => opened.set(null));

/** @param {{right?: string}} action */
export const mayRun = (action) => Boolean(session.get()?.[action.right ?? "administrator"]) && !session.get().read_only;

// actionButton returns nothing for a user who may not run the action.
export function actionButton(action, kind = action.danger ? "danger" : "") {
  if (!mayRun(action)) return null;
  return html`<button class=${kind} title=${action.title} onClick=${() => opened.set(action)}>${action.label}</button>`;
}

// usePreview returns the latest dry run. ready is set if it has succeeded for these very values.
function usePreview(action, values, accepted) {
  const [preview, setPreview] = useState({ text: action.preview && "Checking…" });
  useLayoutEffect(() => {
    let current = true;
    const timer = action.preview && setTimeout(async () => {
      const guard = newGuard(accepted);
      const result = await action.preview(values, guard).catch((error) => ({ error }));
      if (current) setPreview({ ...result, values, accepted, findings: guard.findings });
    }, typingPauseMs);
    return () => {
      current = false;
      clearTimeout(timer);
    };
  }, [values, accepted]);
  return { ...preview, ready: !action.preview || (preview.values === values && preview.accepted === accepted && !preview.error) };
}

/** @param {string} text */
function announce(text) {
  const note = { text };
  done.set(note);
  setTimeout(() => done.get() === note && done.set(null), doneShownMs);
}

/** Puts the flag before a "--", after which only names may follow. @type {(command: string, kinds: string[]) => string} */
const withAccept = (command, kinds) => (kinds.length > 0 ? command.replace(/ -- |$/, ` --accept ${kinds}$&`) : command);

function Form({ action, close }) {
  const fields = action.fields ?? [];
  const [values, setValues] = useState(() => Object.fromEntries(fields.map((f) => [f.key, initialOf(f)])));
  const [typed, setTyped] = useState("");
  const [outcome, setOutcome] = useState({});
  const [accepted, setAccepted] = useState([]);
  const preview = usePreview(action, values, accepted);
  const refusedPreview = preview.findings?.some((f) => f.verdict === "refuses");
  const failure = refusedPreview || outcome.error?.code === "not_accepted" ? null : preview.error ?? outcome.error;
  const line = [action.command(values)].flat().map((part) => withAccept(part, accepted)).join(" && ");
  const mayBeDone = action.once && outcome.error?.unsure;
  const allowed = preview.ready && !outcome.running && !mayBeDone && (!preview.confirm || typed === visible(preview.confirm));

  async function submit(event) {
    event.preventDefault();
    if (!allowed) return;
    setOutcome({ running: true });
    const guard = newGuard(accepted);
    try {
      const { note, next, ...result } = await action.run(values, guard, preview) ?? {};
      const report = result.report ?? guard.findings.find((f) => f.kind === "feed")?.text; // no preview has that kind
      setOutcome({ report });
      refresh();
      if (report) return;
      announce(note ?? `Done: ${action.title}`);
      close();
      if (next) opened.set(next);
    } catch (error) {
      setOutcome({ error, findings: guard.findings });
      if (error.partly || error.unsure) refresh();
    }
  }
  return html`
    <form onSubmit=${submit}>
      <h2 id="dialog-title">${action.title}</h2>
      ${fields.map((f) => html`<${Field} field=${f} value=${values[f.key]} values=${values} onChange=${(v) => setValues((old) => ({ ...old, [f.key]: v }))} />`)}
      ${preview.text && html`<p role="status" class="notice ${preview.confirm ? "warning" : "plain"}">${preview.text}</p>`}
      <${Findings} findings=${[...preview.findings ?? [], ...outcome.findings ?? []]} accepted=${accepted} onAccept=${setAccepted} />
      ${preview.confirm && html`<${Field} field=${{ key: "confirm", label: `Type "${preview.confirm}" to confirm` }} value=${typed} onChange=${setTyped} />`}
      ${line && html`<div class="field"><small>On the command line</small><${Command} text=${line} /></div>`}
      <${Failure} error=${failure} />
      ${outcome.report && html`<p role="status" class="notice plain">${outcome.report}</p>`}
      <div class="buttons">
        <button type="button" onClick=${close}>${outcome.report || mayBeDone ? "Close" : "Cancel"}</button>
        <button type="submit" class=${action.danger ? "primary danger" : "primary"} disabled=${!allowed}>
          ${outcome.running ? "Working…" : action.label}
        </button>
      </div>
    </form>`;
}

function Dialog({ action }) {
  const element = useRef();
  const forget = () => opened.get() === action && opened.set(null);
  useLayoutEffect(() => {
    element.current.showModal();
    return forget;
  }, []);
  return html`
    <dialog ref=${element} aria-labelledby="dialog-title" onClose=${forget}>
      <${Form} action=${action} close=${() => element.current?.close()} />
    </dialog>`;
}

// Dialogs shows the open action, and a note when one has succeeded.
export function Dialogs() {
  const [action, finished] = [opened.use(), done.use()];
  return html`
    ${action && html`<${Dialog} key=${action} action=${action} />`}
    <div class="toast" role="status">${finished && html`<p class="notice good">${finished.text}</p>`}</div>`;
}
