// The colours follow the system unless the user has chosen a theme.
import { html, savedStore, store } from "./html.js";

const chosen = savedStore("millrace.theme");
const system = matchMedia("(prefers-color-scheme: dark)");

// theme is "light" or "dark".
export const theme = store();

function apply() {
  const name = chosen.get() || (system.matches ? "dark" : "light");
  document.documentElement.dataset.theme = name;
  theme.set(name);
}
apply();
system.addEventListener("change", apply);
addEventListener("storage", apply);

export function ThemeSwitch() {
  function choose(event) {
    chosen.set(event.target.value);
    apply();
  }
  return html`
    <select aria-label="Theme" value=${chosen.use() ?? ""} onChange=${choose}>
      <option value="">System theme</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>`;
}
