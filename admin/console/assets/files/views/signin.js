import { signIn, signOutReason } from "../lib/api.js";
import { html, useLayoutEffect, useRef } from "../lib/html.js";
import { Failure } from "../lib/parts.js";
import { Readiness } from "./health.js";

export function SignIn() {
  const [user, password] = [useRef(), useRef()];
  useLayoutEffect(() => {
    document.title = "Sign in · Millrace";
    user.current.focus();
  }, []);
  function submit(event) {
    event.preventDefault();
    signOutReason.set(null);
    signIn(user.current.value, password.current.value).catch(signOutReason.set);
  }
  return html`
    <main class="sign-in">
      <form class="card" onSubmit=${submit}>
        <h1 class="brand"><img src="/page/icon.svg" alt="" />Millrace</h1>
        <label class="field">User<input ref=${user} autocomplete="username" autocapitalize="off" required /></label>
        <label class="field">Password<input ref=${password} type="password" autocomplete="current-password" required /></label>
        <${Failure} error=${signOutReason.use()} />
        <button class="primary">Sign in</button>
      </form>
      <${Readiness} />
    </main>`;
}
