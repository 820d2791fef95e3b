// Logging in and out with a token, and what the token that is in use gives.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Token, linkNames, tokenName } from "../acl";
import { call, errorText } from "../api";
import { chooseAgain } from "../first-page";
import { formatDate } from "../format";
import { useLive } from "../live";
import { access, tokenUnknown } from "../permissions";
import { loginOpen, setToken, token, tokenKept } from "../settings";
import { Dialog } from "../dialog";
import { toast } from "../toasts";
import { Button, Facts, Notice } from "../ui";
import { Loading } from "../waiting";

export function logOut(): void {
  setToken("", false);
  toast("Logged out");
  void chooseAgain(false);
}

/** In the header, where there is access control. */
export function AccountButton(): JSX.Element | null {
  if (access.value !== "on") return null;
  return <Button id="account" icon="user" onClick={() => { loginOpen.value = true; }}>{token.value && !tokenUnknown.value ? "Logged in" : "Log in"}</Button>;
}

export function LoginDialog({ onClose }: { onClose: () => void }): JSX.Element {
  const [another, setAnother] = useState(token.value === "" || tokenUnknown.value);
  return another ? <LoginForm onClose={onClose} /> : <Account onClose={onClose} onAnother={() => setAnother(true)} />;
}

function Account({ onClose, onAnother }: { onClose: () => void; onAnother: () => void }): JSX.Element {
  const own = useLive<Token>(access.value === "on" ? "acl/token/self" : null, { accept: [403] });
  const found = own.data.value;
  return (
    <Dialog title="Logged in" onClose={onClose}>
      <div class="dialog-body">
        {access.value !== "on" ? <p>This agent does not check tokens.</p> : own.at.value === 0 ? <Loading what="the token" /> : !found?.AccessorID ? (
          <p>With the recovery token of this agent.</p>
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
        <p class="hint">{tokenKept.value ? "Kept in this browser." : "For this tab only."}</p>
      </div>
      <div class="dialog-actions">
        <Button onClick={onAnother}>Use another token</Button>
        <Button kind="primary" onClick={() => { logOut(); onClose(); }}>Log out</Button>
      </div>
    </Dialog>
  );
}

function LoginForm({ onClose }: { onClose: () => void }): JSX.Element {
  const [secret, setSecret] = useState("");
  const [keep, setKeep] = useState(false);
  const [error, setError] = useState("");
  const check = async () => {
    try {
      // 401: ACLs are off, so any token does; 404: this agent has no such endpoint. Nothing is asked: whoever is known
      // may ask, a recovery token too, which has no entry among the tokens.
      const { status, data } = await call<unknown>("POST", "internal/acl/authorize", { body: "[]", accept: [401, 403, 404], token: secret, local: true });
      if (status === 403 && String(data).includes("ACL not found")) throw new Error("The agent does not know this token");
      setToken(secret, keep);
      toast(status === 401 || status === 404 ? "The token is set; this agent does not check tokens" : "Logged in");
      onClose();
      void chooseAgain(true);
    } catch (problem) {
      setError(errorText(problem));
    }
  };
  return (
    <Dialog title="Log in with a token" onClose={onClose}>
      <form onSubmit={(event) => { event.preventDefault(); void check(); }}>
        <div class="dialog-body">
          <label class="field"><span>Secret ID</span><input type="password" value={secret} onInput={(event) => setSecret(event.currentTarget.value.trim())} autocomplete="off" /></label>
          <label class="check"><input type="checkbox" checked={keep} onChange={(event) => setKeep(event.currentTarget.checked)} />Keep it in this browser after the tab is closed</label>
          {error && <Notice level="bad" title={error} />}
        </div>
        <div class="dialog-actions">
          <Button onClick={onClose}>Cancel</Button>
          <Button kind="primary" disabled={secret === ""} onClick={() => void check()}>Log in</Button>
        </div>
      </form>
    </Dialog>
  );
}
