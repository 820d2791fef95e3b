// Logging in and out with a token, and what the token that is in use gives.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Token, linkNames, tokenName, tryToken } from "../acl";
import { call } from "../api";
import { formatDate, codePoint } from "../format";
import { useLive } from "../live";
import { leavesKeptToken, logIn, logOut } from "../logout";
import { access, tokenUnknown } from "../permissions";
import { TOKEN, isTokenKept, load, local, loginOpen, token } from "../settings";
import { Dialog, FormDialog } from "../dialog";
import { Button, Facts } from "../ui";
import { Waiting } from "../waiting";

/** In the header, where there is access control. */
export function AccountButton(): JSX.Element | null {
  if (access.value !== "on") return null;
  return <Button id="account" icon="user" onClick={() => { loginOpen.value = true; }}>{token.value && !tokenUnknown.value ? "Logged in" : "Log in"}</Button>;
}

export function LoginDialog({ onClose }: { onClose: () => void }): JSX.Element {
  const [another, setAnother] = useState(token.value === "");
  return another || tokenUnknown.value ? <LoginForm onClose={onClose} /> : <Account onClose={onClose} onAnother={() => setAnother(true)} />;
}

function Account({ onClose, onAnother }: { onClose: () => void; onAnother: () => void }): JSX.Element {
  const own = useLive<Token>(access.value === "on" ? "acl/token/self" : null, { accept: [403] });
  const found = own.data.value;
  // A recovery token has no entry among the tokens, and neither has one that was deleted.
  const unlisted = own.status.value === 403;
  const [recovery, setRecovery] = useState<true | Error>();
  useEffect(() => {
    if (unlisted) tryToken(token.value).then((answer) => (answer === "unknown" ? (tokenUnknown.value = true) : setRecovery(true)), setRecovery);
  }, [unlisted]);
  return (
    <Dialog title="Logged in" onClose={onClose}>
      <div class="dialog-body">
        {access.value !== "on" ? <p>This agent does not check tokens.</p> : recovery === true ? <p>With the recovery token of this agent.</p> : !found?.AccessorID ? (
          <Waiting what="the token" error={recovery ?? own.error.value} />
        ) : (
          <Facts
            facts={[
              ["Token", tokenName(found)],
              ["Accessor ID", <code class="break">{found.AccessorID}</code>],
              ["Policies and roles", linkNames(found) || "none"],
              ["Ends", found.ExpirationTime ? formatDate(found.ExpirationTime) : "never"],
            ]}
          />
        )}
        <p class="hint">{isTokenKept() ? "Kept in this browser." : "For this tab only."} Logging out discards unsaved changes, drafts and offers to undo.</p>
        {leavesKeptToken() && <KeptTokenNote />}
      </div>
      <div class="dialog-actions">
        <Button onClick={onAnother}>Use another token</Button>
        <Button kind="primary" onClick={logOut}>Log out</Button>
      </div>
    </Dialog>
  );
}

export function KeptTokenNote(): JSX.Element {
  return <p>The browser still keeps <KeptToken />, with which other tabs and new ones are logged in. Logging out here leaves it.</p>;
}

function KeptToken(): JSX.Element {
  const [name, setName] = useState("");
  useEffect(() => {
    // Without an answer, as for a recovery token, it goes unnamed.
    call<Token>("GET", "acl/token/self", { token: load(local, TOKEN), local: true, aside: true }).then(({ data }) => setName(tokenName(data)), () => setName(""));
  }, []);
  return <>{name ? <>the token <strong>{name}</strong></> : "a token"}</>;
}

function LoginForm({ onClose }: { onClose: () => void }): JSX.Element {
  const [secret, setSecret] = useState("");
  const [chosen, setKeep] = useState<boolean>();
  const keep = chosen ?? (secret !== "" && secret === load(local, TOKEN));
  let checked = true;
  const check = async () => {
    // Word processors and chats add such characters, and a request cannot carry them.
    const odd = secret.match(/[^ -~]/u)?.[0];
    if (odd !== undefined) throw new Error(`This is no token: it has a curly quote, an invisible or another special character (${codePoint(odd)}). Copy it again.`);
    const answer = await tryToken(secret);
    if (answer === "unknown") throw new Error("The agent does not know this token");
    checked = answer === "known";
  };
  const run = () => {
    onClose();
    logIn(secret, keep, checked ? "Logged in" : "The token is set; this agent does not check tokens");
  };
  return (
    <FormDialog
      title="Log in with a token" submit="Log in" disabled={secret === ""} check={check} run={run} onClose={onClose}
      buttons={tokenUnknown.value && <Button onClick={logOut}>Log out</Button>}
    >
      <label class="field"><span>Secret ID</span><input type="password" value={secret} onInput={(event) => setSecret(event.currentTarget.value.trim())} autocomplete="off" /></label>
      <label class="check"><input type="checkbox" checked={keep} onChange={(event) => setKeep(event.currentTarget.checked)} />Keep it in this browser after the tab is closed</label>
      {token.value && <p class="hint">{tokenUnknown.value && "The present token has expired or was deleted. "}Another token ends the present login in all its tabs, with its drafts and offers to undo. Open forms keep their text.</p>}
      {load(local, TOKEN) && !isTokenKept() && <p class="hint">The browser keeps <KeptToken />. Logging in with another ends that login too.</p>}
    </FormDialog>
  );
}
