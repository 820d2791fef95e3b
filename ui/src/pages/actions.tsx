// The buttons of an instance and of a node, and their confirmations.
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { NextPage } from "../action";
import {
  type Target, agentOf, deregister, deregisterCommand, forceLeave, forceLeaveCommand, hasLiveAgent, hasMaintenance, lifeOf,
  maintenanceCommand, maintenanceOf, readAgain, readMemberStatus, setMaintenance,
} from "../actions";
import { outdated } from "../failures";
import { SERVERS, type ServiceRow, reasonOf } from "../health";
import { type Member, isServer, statusWord } from "../members";
import { paths } from "../paths";
import { type Permission, access, may } from "../permissions";
import { datacenter, isElsewhere } from "../router";
import { Confirm, Dialog, type Subject, useSubject } from "../dialog";
import { toast } from "../toasts";
import { Button, Command, Facts, Notice } from "../ui";

type Instance = Target & { service: ServiceRow };

export function InstanceActions(target: Instance): JSX.Element | null {
  const [asked, ask] = useSubject<Instance>();
  const { node, service } = target;
  if (service.ID === SERVERS) return null;
  const onService: Permission = ["service:write", service.Service];
  // The catalog also lets those remove an instance who may write its node. An agent does not.
  const byNode = !hasLiveAgent(target) && may("node:write", node);
  const removing: Permission = byNode ? ["node:write", node] : onService;
  return (
    <>
      <MaintenanceButton target={target} permission={onService} />
      {lifeOf(target) !== "alive" && <Button icon="trash" kind="danger" writes={removing} onClick={() => ask(target)}>Deregister</Button>}
      {asked && <DeregisterDialog subject={asked} permission={removing} />}
    </>
  );
}

export function NodeActions({ member, ...target }: Target & { member?: Member }): JSX.Element {
  const [asked, ask] = useSubject<Member>();
  const status = member && statusWord(member);
  return (
    <>
      {status !== "left" && <MaintenanceButton target={target} permission={["node:write", target.node]} />}
      {member && (status === "failed" || status === "left") && (
        <Button icon="trash" kind="danger" writes={["operator:write"]} onClick={() => ask(member)}>{status === "failed" ? "Force leave" : "Remove from members"}</Button>
      )}
      {asked && <ForceLeaveDialog subject={asked} />}
    </>
  );
}

function MaintenanceButton({ target, permission }: { target: Target; permission: Permission }): JSX.Element {
  const [asked, ask] = useSubject<Target>();
  const on = hasMaintenance(target);
  return (
    <>
      <Button icon={on ? "play" : "pause"} writes={permission} onClick={() => ask(target)}>{on ? "End maintenance" : "Start maintenance"}</Button>
      {asked && <MaintenanceDialog subject={asked} />}
    </>
  );
}

const Name = ({ children }: { children: string }) => <code class="break">{children}</code>;

function Described({ target: { node, service } }: { target: Target }): JSX.Element {
  if (!service) return <>all instances on the node <Name>{node}</Name></>;
  return <>the instance <Name>{service.ID}</Name> of <Name>{service.Service}</Name> on <Name>{node}</Name></>;
}

const identityOf = ({ service }: Target) => JSON.stringify([service?.Service, service?.Address, service?.Port]);

const changed = (what: string) => new Error(`${outdated(what).message} Close this and look again.`);

/** Raises an error unless the target is still the same one, under the same agent. */
async function stillThere(target: Target): Promise<Target> {
  const now = await readAgain(target);
  const name = target.service?.ID ?? target.node;
  if (!now) throw changed(`${name} was deregistered`);
  if (identityOf(now) !== identityOf(target)) throw changed(`${name} was registered anew`);
  if (agentOf(now) !== agentOf(target)) throw changed(`the agent of ${target.node} ${agentOf(now) === "other" ? "came to life" : "changed"}`);
  return now;
}

/** For what the web UI cannot do itself. */
function Instruction({ title, onClose, children }: { title: string; onClose: () => void; children: ComponentChildren }): JSX.Element {
  return (
    <Dialog title={title} onClose={onClose}>
      <div class="dialog-body">{children}</div>
      <div class="dialog-actions"><Button onClick={onClose}>Close</Button></div>
    </Dialog>
  );
}

interface RunThereProps {
  title: string;
  onClose: () => void;
  command: string;
  /** What the command does. */
  children: ComponentChildren;
}

function RunThere({ who, why, where, permission, command, children, ...dialog }: RunThereProps & Record<"who" | "why" | "where" | "permission", string>): JSX.Element {
  return (
    <Instruction {...dialog}>
      <Notice title={`Only ${who} can do this.`}>{why}</Notice>
      {children}
      <p>Run on {where}:</p>
      <Command text={command} />
      {access.value === "on" && <p class="hint">It needs a token with the permission {permission}, for example in <code>CONSUL_HTTP_TOKEN</code>.</p>}
    </Instruction>
  );
}

function RunOnNode({ target, ...rest }: RunThereProps & { target: Target }): JSX.Element {
  const { node, service } = target;
  return (
    <RunThere
      {...rest} who={`the agent of ${node}${isElsewhere ? ` in ${datacenter}` : ""}`} where={`the machine of ${node}`}
      why={agentOf(target) === "failed" ? "It has failed, so this has to wait until it is back." : "This web UI is served by another agent, so it gives you the command."}
      permission={service ? `service:write on ${service.Service}` : `node:write on ${node}`}
    />
  );
}

function MaintenanceDialog({ subject }: { subject: Subject<Target> }): JSX.Element {
  const { shown: target, close: onClose } = subject;
  const [reason, setReason] = useState("");
  const { node, service, checks } = target;
  const name = service?.ID ?? node;
  const running = maintenanceOf(target);
  const enable = !running;
  const verb = enable ? "Start maintenance" : "End maintenance";
  const title = `${verb} of ${name}`;
  const agent = agentOf(target);
  if (agent === "none") {
    return (
      <Instruction title={title} onClose={onClose}>
        <p>Maintenance mode is kept by a node's agent, and <Name>{node}</Name> has none: it was registered through the catalog.</p>
        <p>{enable ? "To take an instance out of use, deregister it, or let the program that registered it report a critical check." : "Its maintenance check was registered in the same way. The program that did so has to remove it."}</p>
      </Instruction>
    );
  }
  const body = !running ? (
    <>
      <p>This takes <Described target={target} /> out of DNS and out of queries for healthy instances, until maintenance is ended. No process is stopped.</p>
      <label class="field"><span>Reason (optional)</span><input value={reason} onInput={(event) => setReason(event.currentTarget.value)} autocomplete="off" /></label>
    </>
  ) : (
    <>
      <p>This puts <Described target={target} /> back into use, as far as the other checks pass.</p>
      <Facts facts={[["Reason of the maintenance", reasonOf(running)]]} />
      {service && hasMaintenance({ node, checks }) && <Notice title={`The node ${node} is in maintenance too, so the instance stays out of use.`} />}
    </>
  );
  if (agent !== "this") {
    return <RunOnNode title={title} onClose={onClose} target={target} command={maintenanceCommand(target, enable, reason.trim())}>{body}</RunOnNode>;
  }
  const check = async () => {
    const now = maintenanceOf(await stillThere(target));
    if (now?.CreateIndex === running?.CreateIndex && now?.Notes === running?.Notes) return;
    throw changed(`somebody else ${!now ? "ended the" : enable ? "started the" : "started another"} maintenance of ${name}`);
  };
  const run = async () => {
    await setMaintenance(target, enable, reason.trim());
    toast(`${enable ? "Started" : "Ended"} maintenance of ${name}`);
  };
  return <Confirm subject={subject} title={title} confirm={verb} writes={service ? ["service:write", service.Service] : ["node:write", node]} check={check} onConfirm={run}>{body}</Confirm>;
}

function DeregisterDialog({ subject, permission }: { subject: Subject<Instance>; permission: Permission }): JSX.Element {
  const { shown: target, close: onClose } = subject;
  const { node, service } = target;
  const title = `Deregister ${service.ID}`;
  const agent = agentOf(target);
  const body = (
    <>
      <p>This removes <Described target={target} /> and its checks. No process is stopped.</p>
      {lifeOf(target) === "unchecked" && <Notice level="warn" title="It has no checks, so it may well be running and in use." />}
      <p class="hint">
        {agent === "failed" ? `The agent of ${node} has failed. If it comes back, it registers the instance again.`
          : agent === "none" ? `${node} has no agent. The program that registered the instance may register it again.`
            : "If a configuration file of the agent defines it, remove it there too. Otherwise it returns with the next reload or start."}
      </p>
    </>
  );
  if (agent === "other") return <RunOnNode title={title} onClose={onClose} target={target} command={deregisterCommand(service.ID)}>{body}</RunOnNode>;
  const check = async () => {
    if (![lifeOf(target), "dead"].includes(lifeOf(await stillThere(target)))) throw changed(`${service.ID} came back to life`);
  };
  const run = async () => {
    await deregister(target, service.ID);
    toast(`Deregistered ${service.ID} from ${node}`);
    return new NextPage(paths.service(datacenter, service.Service));
  };
  return <Confirm subject={subject} title={title} confirm="Deregister" danger writes={permission} check={check} onConfirm={run}>{body}</Confirm>;
}

function ForceLeaveDialog({ subject }: { subject: Subject<Member> }): JSX.Element {
  const { shown: member, close: onClose } = subject;
  const node = member.Name;
  const left = statusWord(member) === "left";
  const [prune, setPrune] = useState(left);
  const title = left ? `Remove ${node} from the members` : `Force ${node} to leave`;
  const body = left ? <p>The node <Name>{node}</Name> has left. This removes it from every agent's list of members now, instead of when it is reaped.</p> : (
    <>
      <p>This tells the cluster that the failed node <Name>{node}</Name> will not come back. It is removed from the catalog with its instances and checks, and agents stop trying to reach it. If it does start again, it has to join again.</p>
      {isServer(member) && (
        <Notice level="warn" title="This node is a server.">
          <p>The leader removes it from Raft, so it no longer counts for the quorum. Until another server replaces it, the cluster may survive fewer losses than it was built for.</p>
        </Notice>
      )}
      <label class="check">
        <input type="checkbox" checked={prune} onChange={(event) => setPrune(event.currentTarget.checked)} />
        Also remove it from the list of members (prune)
      </label>
    </>
  );
  if (isElsewhere) {
    return (
      <RunThere
        title={title} onClose={onClose} command={forceLeaveCommand(node, prune)} permission="operator:write"
        who={`an agent in ${datacenter}`} why="This web UI is served from another datacenter, so it gives you the command." where="the machine of any live agent there"
      >
        {body}
      </RunThere>
    );
  }
  const check = async () => {
    const now = await readMemberStatus(node);
    if (now !== "failed" && now !== "left") throw changed(`${node} ${now === "" ? "was removed from the members" : now === "alive" ? "came back to life" : "began to leave"}`);
  };
  const run = async () => {
    await forceLeave(node, prune);
    toast(prune ? `Removed ${node} from the members` : `Forced ${node} to leave`);
    return new NextPage(paths.nodes(datacenter));
  };
  return <Confirm subject={subject} title={title} confirm={left ? "Remove" : "Force leave"} danger writes={["operator:write"]} check={check} onConfirm={run}>{body}</Confirm>;
}
