// Choices that this browser keeps, and the token.
import type { Signal } from "@preact/signals";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { FormDialog } from "../dialog";
import { setPaused } from "../live";
import { leavesKeptToken, logOut } from "../logout";
import { access } from "../permissions";
import { paths } from "../paths";
import { forgetPlaces } from "../places";
import { ownDatacenter } from "../router";
import { checklist, codeSize, dockerPrefix, expectedEngines, isTokenKept, liveDefault, loginOpen, shortcuts, startPage, theme, token, treeShown, wrap } from "../settings";
import { toast } from "../toasts";
import { Button, Link, PageHead } from "../ui";
import { KeptTokenNote } from "./login";

export function SettingsPage(): JSX.Element {
  const [resetting, setResetting] = useState(false);
  return (
    <>
      <PageHead title="Settings" />
      <p class="hint">Kept in this browser only.</p>
      <div class="settings">
        <Choice label="Colours" value={theme} options={[["system", "as the system"], ["light", "light"], ["dark", "dark"]]} />
        <Choice label="Pages follow changes" value={liveDefault} options={[["on", "live"], ["off", "paused"]]} onChange={(value) => setPaused(value === "off")} />
        <Choice label="Keyboard shortcuts" value={shortcuts} options={[["on", "on"], ["off", "off"]]} />
        <Choice label="Long lines of values" value={wrap} options={[["on", "wrap"], ["off", "scroll"]]} />
        <Choice label="Letters of values" value={codeSize} options={[["normal", "normal"], ["large", "large"]]} />
        <Choice label="First page" value={startPage} options={[["overview", "overview"], ["services", "services, as in Consul"]]} />
        <Choice label="Steps to overlay networks on the overview" value={checklist} options={[["on", "until they are done"], ["off", "never"]]} />
        <label class="field">
          <span>Docker engines that should be there</span>
          <input inputMode="numeric" value={expectedEngines.value} placeholder="as many as are known" onInput={(event) => { expectedEngines.value = event.currentTarget.value.replace(/\D/g, ""); }} />
        </label>
        <label class="field">
          <span>Docker's keys are below</span>
          <input value={dockerPrefix.value} placeholder="docker/ (looked for)" spellcheck={false} onInput={(event) => { dockerPrefix.value = event.currentTarget.value.trim(); }} />
        </label>
        <p class="hint"><Link to={paths.docker(ownDatacenter)}>How Docker engines come to this page</Link></p>
      </div>
      {access.value !== "off" && <TokenSetting />}
      <h2>Reset</h2>
      <p class="actions"><Button onClick={() => { forgetPlaces(); toast("Bookmarks and recent keys are forgotten"); }}>Forget bookmarks and recent keys</Button> <Button onClick={() => setResetting(true)}>Reset all settings</Button></p>
      {resetting && (
        <FormDialog title="Reset all settings?" submit="Reset" danger check="nothing-shown" run={() => { reset(); setResetting(false); }} onClose={() => setResetting(false)}>
          <p>This also forgets your bookmarks and recent keys, and cannot be undone.</p>
        </FormDialog>
      )}
    </>
  );
}

function TokenSetting(): JSX.Element {
  void loginOpen.value; // The dialog can change whether the token is kept, without changing the token.
  return (
    <>
      <h2>Token</h2>
      <p>{token.value ? `All requests carry a token, ${isTokenKept() ? "kept in this browser" : "for this tab only"}.` : "Requests carry no token."}</p>
      {leavesKeptToken() && <KeptTokenNote />}
      <p class="actions">
        <Button icon="user" onClick={() => { loginOpen.value = true; }}>{token.value ? "Who am I?" : "Log in with a token"}</Button>
        {token.value && <Button onClick={logOut}>Log out</Button>}
      </p>
    </>
  );
}

function reset(): void {
  theme.value = "system";
  liveDefault.value = "on";
  shortcuts.value = "on";
  wrap.value = "on";
  treeShown.value = "off";
  codeSize.value = "normal";
  startPage.value = "overview";
  checklist.value = "on";
  expectedEngines.value = "";
  forgetPlaces();
  dockerPrefix.value = "";
  setPaused(false);
  toast("All settings are as they were at first");
}

function Choice({ label, value, options, onChange }: { label: string; value: Signal<string>; options: [string, string][]; onChange?: (value: string) => void }): JSX.Element {
  return (
    <fieldset class="choice">
      <legend>{label}</legend>
      {options.map(([id, text]) => (
        <label class="check" key={id}>
          <input type="radio" name={label} checked={value.value === id} onChange={() => { value.value = id; onChange?.(id); }} />
          {text}
        </label>
      ))}
    </fieldset>
  );
}
