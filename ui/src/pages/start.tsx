// The content path alone: it leads on, or says that the token sees nothing.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { datacenters } from "../cluster";
import { findFirstPage, openFirstPage } from "../first-page";
import { access, tokenUnknown } from "../permissions";
import { datacenter } from "../router";
import { token } from "../settings";
import { PageHead } from "../ui";
import { LoginButton, Placeholder, Waiting } from "../waiting";

export function StartPage(): JSX.Element {
  const dc = datacenter || datacenters.value[0];
  const [nothing, setNothing] = useState(false);
  useEffect(() => {
    let stopped = false;
    if (dc) {
      void findFirstPage(dc).then((path) => {
        if (stopped) return;
        if (path === null) setNothing(true);
        else openFirstPage(path);
      });
    }
    return () => {
      stopped = true;
    };
  }, [dc]);
  if (!nothing) return <Waiting what="the cluster" error={null} />;
  const known = token.value !== "" && !tokenUnknown.value;
  return (
    <>
      <PageHead title="Welcome" />
      <Placeholder title={known ? "There is nothing here that this token may see" : "This cluster needs a token"}>
        <p>{known ? "It needs a policy that allows reading keys, nodes or services." : "Ask the cluster's operators for one, and log in with its secret ID."}</p>
        {access.value === "on" && <LoginButton />}
      </Placeholder>
    </>
  );
}
