// The first lists of the overview: services without a passing instance, degraded services, and flapping checks.
import type { JSX } from "preact";
import { SERVICES, thatYouMaySee } from "../coverage";
import { formatNumber, joinWords, plural } from "../format";
import { paths } from "../paths";
import { type CheckTimes, type Effect, type Summary, since } from "../status-history";
import { compareText } from "../table";
import { Link, Status, StatusOf } from "../ui";
import { exceptions } from "./catalog-parts";
import { OverviewList } from "./overview-list";

const NAMED_MAX = 3;

const flappingIn = ({ Checks }: Summary) => Checks.filter(({ Flapping }) => Flapping);

/** A service that is in maintenance as a whole is listed, but is no alarm. */
const outagesIn = ({ Services }: Summary) => Services.filter(({ Passing, Critical, Warning }) => !Passing && Critical + Warning > 0);

/** The servers tell the time only to a token that may see all instances of the service. */
const noInstance = (time: string | null) => `no passing instance${since(time) || thatYouMaySee(SERVICES)}`;

/** The sentences for the verdict; some are "". */
export function effectSentences(summary: Summary): string[] {
  const outages = outagesIn(summary);
  const names = outages.length > NAMED_MAX ? plural(outages.length, "service") : joinWords(outages.map(({ Name }) => Name));
  const counted = (count: number, what: string, how: string) => (count ? `${plural(count, `${what} is`, `${what}s are`)} ${how}.` : "");
  return [
    names && (outages.length === 1 ? `${names} has ${noInstance(outages[0].Since)}.` : `${names} have ${noInstance(null)}.`),
    counted(summary.Services.filter(({ Passing }) => Passing).length, "service", "degraded"),
    counted(flappingIn(summary).length, "check", "flapping"),
  ];
}

export function Effects({ dc, summary }: { dc: string; summary: Summary }): JSX.Element {
  const flapping = flappingIn(summary).sort((a, b) => compareText(a.ServiceName, b.ServiceName) || compareText(a.Node, b.Node));
  return (
    <>
      <OverviewList title="Affected services" kind="effects" urgent={outagesIn(summary).length} lines={summary.Services.map((effect) => <EffectLine key={effect.Name} dc={dc} effect={effect} />)} />
      <OverviewList title="Flapping checks" kind="flapping" lines={flapping.map((check) => <FlappingLine key={`${check.Node} ${check.CheckID}`} dc={dc} check={check} />)} />
    </>
  );
}

function EffectLine({ dc, effect }: { dc: string; effect: Effect }): JSX.Element {
  const { Name, Instances, Passing, Critical: critical, Warning: warning, Maintenance: maintenance } = effect;
  const state = critical && !Passing ? "critical" : critical || warning ? "warning" : "maintenance";
  return (
    <li class={state}>
      {Passing ? <Status level="warn">degraded</Status> : <StatusOf word={state} />}
      <p>
        <Link class="subject" to={paths.service(dc, Name)}>{Name}</Link>
        {" has "}{Passing ? `${formatNumber(Passing)} of ${formatNumber(Instances)} instances passing` : <strong>{noInstance(effect.Since)}</strong>}
        {" "}<span class="hint">({exceptions({ critical, warning, maintenance })})</span>
      </p>
    </li>
  );
}

function FlappingLine({ dc, check }: { dc: string; check: CheckTimes }): JSX.Element {
  const { Node, ServiceID, ServiceName, Flapping } = check;
  return (
    <li class="warning">
      <Status level="warn">flapping</Status>
      <p>
        <Link class="subject" to={ServiceID ? paths.instance(dc, ServiceName, Node, ServiceID) : paths.node(dc, Node)}>{ServiceID ? `${ServiceName} on` : "Node"} {Node}</Link>
        {" "}changed {Flapping?.Changes} times{since(Flapping?.Since)} <span class="hint">({check.Name || check.CheckID}, now {check.Status})</span>
      </p>
    </li>
  );
}
