import { render } from "preact";
import { App } from "./app";
import { startBidiIsolation } from "./bidi";
import { startMonitor } from "./cluster";
import { startLookingForDocker } from "./docker";
import { startPermissions } from "./permissions";
import { startRouter } from "./router";
import { afterLogout, stoppedWork } from "./settings";
import { startShortcuts } from "./shortcuts";
import { toast } from "./toasts";

startBidiIsolation();
startRouter();
startMonitor();
startShortcuts();
startPermissions();
startLookingForDocker();
const root = document.getElementById("app") as HTMLElement;
root.replaceChildren(); // the words for browsers that cannot run this
render(<App />, root);
if (afterLogout) toast("Logged out");
if (stoppedWork) toast(`The logout has stopped unfinished work: ${stoppedWork}. Look at what is left, and repeat it for those keys.`, "bad");
