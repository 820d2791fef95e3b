// User events of the datacenter, and what changed while this tab was open.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { call } from "../api";
import { asText, fromBase64, hexDump } from "../bytes";
import { EVENTS, counted } from "../coverage";
import { feed } from "../feed";
import { useLive } from "../live";
import { type Column, DataTable } from "../table";
import { Dialog, FormDialog } from "../dialog";
import { toast } from "../toasts";
import { Button, CopyButton, PageHead } from "../ui";
import { None, Waiting } from "../waiting";
import { FeedList } from "./feed-list";

interface UserEvent {
  ID: string;
  Name: string;
  Payload: string | null;
  NodeFilter: string;
  ServiceFilter: string;
  TagFilter: string;
  LTime: number;
}

export function EventsPage(): JSX.Element {
  const live = useLive<UserEvent[]>("event/list", { every: 2000 });
  const [firing, setFiring] = useState(false);
  const [opened, setOpened] = useState<UserEvent | null>(null);
  const events = [...(live.data.value ?? [])].reverse();
  const columns: Column<UserEvent>[] = [
    { id: "name", title: "Event", main: true, render: ({ Name }) => <strong>{Name}</strong> },
    { id: "payload", title: "Payload", width: "minmax(0, 2fr)", render: (event) => event.Payload && <span class="id-line"><code class="ellipsis preview">{payloadText(event.Payload)}</code><Button kind="small" onClick={() => setOpened(event)}>Open<span class="sr-only"> the payload of {event.Name}</span></Button></span> },
    { id: "for", title: "For", render: ({ NodeFilter, ServiceFilter, TagFilter }) => [NodeFilter && `nodes ${NodeFilter}`, ServiceFilter && `service ${ServiceFilter}`, TagFilter && `tag ${TagFilter}`].filter(Boolean).join(", ") || <span class="hint">everybody</span> },
    { id: "time", title: "Order", width: "5rem", numeric: true, render: ({ LTime }) => String(LTime) },
    { id: "id", title: "ID", wideOnly: true, render: ({ ID }) => <code class="ellipsis" title={ID}>{ID}</code> },
  ];
  return (
    <>
      <PageHead title="Events" count={live.at.value ? counted(EVENTS, events.length, "user event") : undefined}>
        <Button icon="event" kind="primary" writes onClick={() => setFiring(true)}>Fire an event</Button>
      </PageHead>
      {live.at.value === 0 ? <Waiting what="the events" error={live.error.value} /> : events.length === 0 ? (
        <None title="No user event was seen by this agent" what="user events" of={EVENTS}><p>Programs fire them with <code>pyconsul event -name=…</code>; agents keep the last 256.</p></None>
      ) : <DataTable label="User events, newest first" columns={columns} rows={events} rowKey={({ ID }) => ID} />}
      <h2>Seen in this tab</h2>
      {feed.value.length > 0 && <p><Button kind="small" onClick={() => { feed.value = []; }}>Clear</Button></p>}
      <FeedList />
      {opened && (
        <Dialog title={`Payload of ${opened.Name}`} onClose={() => setOpened(null)} wide>
          <p><code class="lines">{payloadText(opened.Payload)}</code> <CopyButton text={payloadText(opened.Payload)} what="the payload" /></p>
        </Dialog>
      )}
      {firing && <FireDialog onClose={() => setFiring(false)} onDone={live.refresh} />}
    </>
  );
}

function payloadText(payload: string | null): string {
  const bytes = fromBase64(payload);
  return asText(bytes) ?? hexDump(bytes);
}

function FireDialog({ onClose, onDone }: { onClose: () => void; onDone: () => void }): JSX.Element {
  const [name, setName] = useState("");
  const [payload, setPayload] = useState("");
  const event = name.trim();
  const fire = async () => {
    await call("PUT", `event/fire/${encodeURIComponent(event)}`, { body: payload });
    toast(`Fired ${event}`);
    onDone();
    onClose();
  };
  return (
    <FormDialog title="Fire an event" submit="Fire" writes disabled={event === ""} check="nothing-shown" run={fire} onClose={onClose}>
      <label class="field"><span>Name</span><input value={name} onInput={({ currentTarget }) => setName(currentTarget.value)} autocomplete="off" spellcheck={false} /></label>
      <label class="field"><span>Payload (some hundred bytes)</span><textarea rows={3} value={payload} onInput={({ currentTarget }) => setPayload(currentTarget.value)} spellcheck={false} /></label>
      <p class="hint">Every agent of the datacenter gets it, and may run what it was configured to run.</p>
    </FormDialog>
  );
}
