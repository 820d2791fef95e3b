import { render } from "preact";
import { App } from "./app";
import { startBidiIsolation } from "./bidi";
import { startMonitor } from "./cluster";
import { startLookingForDocker } from "./docker";
import { chooseAgain } from "./first-page";
import { startPermissions } from "./permissions";
import { startRouter } from "./router";
import { afterLogout, handover } from "./settings";
import { startShortcuts } from "./shortcuts";
import { toast } from "./toasts";
import { awaitsLogin } from "./typed";

startBidiIsolation();
startRouter();
startMonitor();
startShortcuts();
startPermissions();
startLookingForDocker();
const root = document.getElementById("app") as HTMLElement;
root.replaceChildren(); // the words for browsers that cannot run this
render(<App />, root);
if (afterLogout || handover) toast(handover?.message ?? "Logged out");
if (awaitsLogin()) toast("Log in here to get back what you had typed.", "bad");
if (handover?.token) void chooseAgain();
if (handover?.stopped) toast(`The logout has stopped unfinished work: ${handover.stopped}. Look at what is left, and repeat it for those keys.`, "bad");
