// The frame around all pages: header, menu, banners, the page of the current address.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { lastAnswerAt, partly, unreachableSince } from "./api";
import { datacenters, isOutdated, leaderlessSince, noLeader, now, retryAt, retryNow, whyLeaderless } from "./cluster";
import { dockerThere } from "./docker";
import { formatSpan, formatTime } from "./format";
import { Icon, type IconName } from "./icons";
import { failedUpdates, paused, pausedSince, setPaused } from "./live";
import { access, refusal, tokenUnknown } from "./permissions";
import { type Route, folderPath, paths, placeIn } from "./paths";
import { datacenter, go, href, isElsewhere, leaving, location_, ownDatacenter, source } from "./router";
import { loginOpen, theme, token } from "./settings";
import { helpOpen } from "./shortcuts";
import { Dialog, FormDialog } from "./dialog";
import { Toasts } from "./toast-list";
import { Button, Command, Link, PageHead, Popup } from "./ui";
import { Loading, Placeholder } from "./waiting";
import { AclPage } from "./pages/acl";
import { DockerPage } from "./pages/docker";
import { EventsPage } from "./pages/events";
import { IntentionPage } from "./pages/intention-form";
import { IntentionsPage } from "./pages/intentions";
import { CreatePage } from "./pages/kv-create";
import { FolderPage } from "./pages/kv-folder";
import { Jobs } from "./pages/kv-job";
import { GuessPage, KeyPage } from "./pages/kv-key";
import { parentOf } from "./pages/kv-bulk";
import { WithTree } from "./pages/kv-tree";
import { LoadPage } from "./pages/load";
import { AccountButton, LoginDialog } from "./pages/login";
import { NodePage, NodesPage } from "./pages/nodes";
import { OverviewPage } from "./pages/overview";
import { SearchPage } from "./pages/search";
import { ServicePage, ServicesPage } from "./pages/services";
import { SessionsPage } from "./pages/sessions";
import { SettingsPage } from "./pages/settings";
import { StartPage } from "./pages/start";

const MENU: [string, IconName, (dc: string) => string, string[]][] = [
  ["Overview", "overview", paths.overview, ["overview"]],
  ["Services", "services", paths.services, ["services", "service"]],
  ["Nodes", "server", paths.nodes, ["nodes", "node"]],
  ["Key/Value", "key", (dc) => folderPath(dc, ""), ["folder", "key", "create", "guess"]],
  ["Docker", "docker", paths.docker, ["docker"]],
  ["Intentions", "intentions", paths.intentions, ["intentions"]],
  ["Sessions", "session", paths.sessions, ["sessions"]],
  ["Events", "event", paths.events, ["events"]],
  ["Load", "load", paths.load, ["load"]],
  ["Access", "lock", paths.acls, ["acls"]],
  ["Settings", "settings", paths.settings, ["settings"]],
];

/** Whether a page has something to show in this cluster; its address works anyway. */
function isOffered(page: string): boolean {
  return page === "acls" ? access.value === "on" : page === "docker" ? dockerThere.value : true;
}

export function App(): JSX.Element {
  const { route } = location_.value;
  const known = datacenters.value;
  const dc = known.length === 0 || known.includes(datacenter) ? datacenter : (known[0] ?? ownDatacenter);
  const [open, setOpen] = useState(false);
  useEffect(() => setOpen(false), [route]);
  const closeOnEscape = (event: KeyboardEvent) => {
    if (event.key !== "Escape" || !open) return;
    setOpen(false);
    document.getElementById("menu-button")?.focus();
  };
  return (
    <>
      <a class="skip" href="#main" onClick={(event) => { event.preventDefault(); document.getElementById("main")?.focus(); }}>Skip to the content</a>
      <div class="frame" onKeyDown={closeOnEscape}>
        <header class="top">
          <button type="button" id="menu-button" class="button icon-only menu-button" aria-expanded={open} aria-controls="menu" onClick={() => setOpen(!open)}>
            <Icon name="menu" />
            <span class="sr-only">Menu</span>
          </button>
          <Link to={paths.overview(dc)} class="brand">
            <Logo />
            <span>pyconsul</span>
          </Link>
          <DatacenterChoice dc={dc} />
          <span class="spacer" />
          <button type="button" class="button icon-only" onClick={() => go(paths.search(dc, ""))}>
            <Icon name="search" />
            <span class="sr-only">Search everything</span>
          </button>
          <AccountButton />
          <LiveButton />
          <ThemeButton />
          <button type="button" class="button icon-only wide-only" onClick={() => { helpOpen.value = true; }}>
            <Icon name="help" />
            <span class="sr-only">Keyboard shortcuts</span>
          </button>
        </header>
        <nav id="menu" class={`menu ${open ? "open" : ""}`} aria-label="Pages">
          <ul>
            {MENU.filter(([, , , pages]) => pages.includes(route.page) || isOffered(pages[0])).map(([title, icon, to, pages]) => (
              <li key={title}>
                <Link to={to(dc)} aria-current={pages.includes(route.page) ? "page" : undefined}>
                  <Icon name={icon} />
                  <span>{title}</span>
                </Link>
              </li>
            ))}
          </ul>
        </nav>
      </div>
      <main id="main" tabIndex={-1} onFocusIn={() => setOpen(false)}>
        <Banners />
        <Page key={token.value} route={route} />
      </main>
      <Jobs />
      <Toasts />
      <Leaving />
      {helpOpen.value && <Help />}
      {loginOpen.value && <LoginDialog onClose={() => { loginOpen.value = false; }} />}
    </>
  );
}

function Leaving(): JSX.Element | null {
  if (!leaving.value) return null;
  const { title = "Leave this page?", confirm = "Leave", question, go: proceed, stay } = leaving.value;
  const answer = (then?: () => void) => () => {
    leaving.value = null;
    then?.();
  };
  return <FormDialog title={title} submit={confirm} cancel="Stay" danger check="nothing-shown" run={answer(proceed)} onClose={answer(stay)}><p>{question}</p></FormDialog>;
}

/** Each is a link, so that it can be opened beside this one. */
function DatacenterChoice({ dc }: { dc: string }): JSX.Element {
  if (datacenters.value.length < 2 || ownDatacenter === "") return <span class="dc" title="Datacenter">{dc}</span>;
  return (
    <Popup title={<><span class="sr-only">Datacenter </span>{dc}</>}>
      <ul class="popup-list" aria-label="Datacenters">
        {datacenters.value.map((name) => (
          <li key={name}><Link to={placeIn(name, location_.value.route)} aria-current={name === dc ? "true" : undefined}>{name}</Link></li>
        ))}
      </ul>
    </Popup>
  );
}

function Page({ route }: { route: Route }): JSX.Element {
  const known = datacenters.value;
  const dc = "dc" in route ? route.dc : undefined;
  if (dc !== undefined && known.length > 0 && !known.includes(dc)) {
    return (
      <>
        <PageHead title="Unknown datacenter" />
        <Placeholder title={`There is no datacenter ${dc}`}>
          <p>Known here: {known.map((name) => <Link key={name} to={paths.overview(name)}>{name}</Link>)}</p>
        </Placeholder>
      </>
    );
  }
  if (isElsewhere && known.length === 0) return <Loading what="the datacenters" />;
  switch (route.page) {
    case "start": return <StartPage />;
    case "overview": return <OverviewPage dc={route.dc} />;
    case "docker": return <DockerPage {...route} />;
    case "folder": return <WithTree {...route}><FolderPage key={route.prefix + (location_.value.query.get("after") ?? "")} {...route} /></WithTree>;
    case "key": return <WithTree dc={route.dc} prefix={parentOf(route.key)}><KeyPage key={route.key} dc={route.dc} entryKey={route.key} /></WithTree>;
    case "guess": return <GuessPage key={route.key} dc={route.dc} entryKey={route.key} />;
    case "create": return <CreatePage key={route.prefix} {...route} />;
    case "nodes": return <NodesPage dc={route.dc} />;
    case "node": return <NodePage key={route.name} {...route} />;
    case "sessions": return <SessionsPage dc={route.dc} />;
    case "services": return <ServicesPage dc={route.dc} />;
    case "service": return <ServicePage key={route.name} {...route} />;
    case "intentions": return route.id === undefined ? <IntentionsPage dc={route.dc} /> : <IntentionPage key={`${route.service} ${route.id}`} {...route} id={route.id} />;
    case "events": return <EventsPage />;
    case "load": return <LoadPage />;
    case "search": return <SearchPage dc={route.dc} />;
    case "settings": return <SettingsPage />;
    case "acls": return <AclPage {...route} />;
    case "missing": return (
      <>
        <PageHead title="Not found" />
        <Placeholder title="There is no such page"><p><Link to={paths.overview(known[0] ?? ownDatacenter)}>Overview</Link></p></Placeholder>
      </>
    );
  }
}

/** What is wrong between this tab and the cluster, with how old the data is. */
function Banners(): JSX.Element {
  const since = unreachableSince.value;
  return (
    <div class="banners" role="status" aria-live="polite">
      {since !== null ? (
        <Banner level="bad">
          Cannot reach {source} since {formatTime(since)}.
          {/* Counting seconds is for the eyes only. */}
          <span aria-hidden="true">
            {lastAnswerAt.value > 0 && ` The data below is ${formatSpan(now.value - lastAnswerAt.value)} old.`} Trying again in {Math.max(1, Math.ceil((retryAt.value - now.value) / 1000))} s.
          </span> <Button kind="small" onClick={retryNow}>Try now</Button>
        </Banner>
      ) : noLeader.value ? <LeaderlessBanner since={leaderlessSince.value ?? 0} /> : <OutdatedBanner />}
      {(tokenUnknown.value || !isOutdated.value) && <AccessBanner />}
      {paused.value && (
        <Banner level="none">Paused since {formatTime(pausedSince.value)}: the page does not follow changes. <Button kind="small" onClick={() => setPaused(false)}>Follow again</Button></Banner>
      )}
    </div>
  );
}

/** What the servers know of the cause and of the remedy. */
function LeaderlessBanner({ since }: { since: number }): JSX.Element {
  const why = whyLeaderless.value;
  return (
    <Banner level="bad">
      <strong>{isElsewhere && `${datacenter}: `}No leader{since > 0 && ` since ${formatTime(since)}`}.</strong> {why && `${why.Cause} ${why.Remedy}`}{why?.Command && ":"}
      {why?.Command && <Command text={why.Command} />}
      <span class="line hint">Until a server leads, nothing can be written{since > 0 && ", and the data below may be outdated"}.</span>
    </Banner>
  );
}

/** The cluster works, but something on this page cannot be read again. */
function OutdatedBanner(): JSX.Element | null {
  const [first] = failedUpdates.value;
  if (!first || leaderlessSince.value !== null) return null;
  const [live, error] = first;
  return <Banner level="bad">Some of the data below is from {formatTime(live.at.value)}, and cannot be updated: {error.message}</Banner>;
}

function AccessBanner(): JSX.Element | null {
  const text = tokenUnknown.value
    ? "The agent does not know the token that this page uses, so it refuses everything."
    : [refusal.value && `Read-only: ${refusal.value}.`, partly.value && (token.value ? "Some things are hidden, because the token may not see them." : "You are not logged in, so you see only what everybody may see.")].filter(Boolean).join(" ");
  if (!text) return null;
  return (
    <Banner level={tokenUnknown.value ? "bad" : "none"}>
      {text} {access.value === "on" && <Button kind="small" onClick={() => { loginOpen.value = true; }}>Log in with {token.value ? "another" : "a"} token</Button>}
    </Banner>
  );
}

function Banner({ level, children }: { level: "bad" | "none"; children: ComponentChildren }): JSX.Element {
  return <div class={`banner ${level}`}>{level === "bad" && <Icon name="warn" />}<span>{children}</span></div>;
}

function LiveButton(): JSX.Element {
  const off = paused.value;
  const lost = unreachableSince.value !== null;
  const behind = isOutdated.value || failedUpdates.value.size > 0;
  return (
    <button type="button" class={`button live ${behind ? "lost" : off ? "off" : "on"}`} aria-pressed={!off} onClick={() => setPaused(!off)} title={off ? "Follow changes again" : "Stop following changes"}>
      {off ? <Icon name="play" /> : <span class="dot" aria-hidden="true" />}
      <span>{lost ? "Offline" : off ? "Paused" : behind ? "Outdated" : "Live"}</span>
    </button>
  );
}

function ThemeButton(): JSX.Element {
  const next: Record<string, string> = { system: "light", light: "dark", dark: "system" };
  const icon: IconName = theme.value === "light" ? "sun" : theme.value === "dark" ? "moon" : "half";
  return (
    <button type="button" class="button icon-only" onClick={() => { theme.value = next[theme.value] ?? "system"; }} title={`Colours: ${theme.value}`}>
      <Icon name={icon} />
      <span class="sr-only">Colours: {theme.value}. Change to {next[theme.value] ?? "system"}</span>
    </button>
  );
}

function Logo(): JSX.Element {
  return (
    <svg class="logo" viewBox="0 0 32 32" aria-hidden="true">
      <rect width="32" height="32" rx="8" />
      <path d="M16 9 9 22h14z" />
      <circle cx="16" cy="9" r="4" />
      <circle cx="9" cy="22" r="4" />
      <circle cx="23" cy="22" r="4" />
    </svg>
  );
}

const SHORTCUTS: [string, string][] = [
  ["?", "this list"],
  ["/", "to the search field of the page"],
  ["Ctrl K", "search everything"],
  ["g then o, v, n, k, d, i, s, e, l", "overview, services, nodes, keys, Docker, intentions, sessions, events, load"],
  ["j, k or arrows", "next and previous row"],
  ["Enter", "open the row"],
  ["u", "up one folder"],
  ["n, p", "next and previous page of a large folder"],
  ["c", "create a key in this folder"],
  ["e", "edit this key"],
  ["y", "copy the path of this key or folder"],
  ["Ctrl S", "save, and stay in the editor"],
  ["Ctrl Shift S", "save and close the editor"],
];

function Help(): JSX.Element {
  return (
    <Dialog title="Keyboard shortcuts" onClose={() => { helpOpen.value = false; }}>
      <dl class="shortcuts">
        {SHORTCUTS.map(([keys, what]) => <div key={keys}><dt><kbd>{keys}</kbd></dt><dd>{what}</dd></div>)}
      </dl>
      <p class="hint">None of them works while you type in a field, except those with Ctrl. They can be turned off in the <a href={href(paths.settings())} onClick={() => { helpOpen.value = false; }}>settings</a>.</p>
    </Dialog>
  );
}

