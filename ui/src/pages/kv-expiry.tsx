// When a key expires, and the field for its TTL.
import type { JSX } from "preact";
import { now } from "../cluster";
import { formatSpan, formatWhen } from "../format";

/** As "14:02:10, in 5 min". The span is by the browser's clock. */
export function Expiry({ time }: { time: string }): JSX.Element {
  const left = Date.parse(time) - now.value;
  return <time dateTime={time}>{formatWhen(time, "2-digit")}{left > 0 && `, in ${formatSpan(left)}`}</time>;
}

export function TtlField({ value, onChange, hint }: { value: string; onChange: (value: string) => void; hint: string }): JSX.Element {
  return (
    <>
      <label class="field flags-field">
        <span>TTL</span>
        <input value={value} onInput={(event) => onChange(event.currentTarget.value.trim())} spellcheck={false} autocomplete="off" autocapitalize="off" aria-describedby="ttl-hint" />
      </label>
      <p class="hint" id="ttl-hint">The key is deleted after this time, such as 30s, 10m or 24h. {hint}</p>
    </>
  );
}
