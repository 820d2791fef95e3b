// A policy: a name, and rules.
import type { JSX } from "preact";
import { type Policy, MANAGEMENT, isBuiltIn, limitText } from "../acl";
import { mayWrite } from "../permissions";
import { NEW } from "../paths";
import { Notice } from "../ui";
import { Form, type FormProps, TextField } from "./acl-form";
import { RulesField } from "./acl-rules";

export function PolicyForm(props: FormProps<Policy>): JSX.Element {
  const fixed = isBuiltIn(props.record);
  const limits = props.record.Datacenters ?? [];
  const elsewhere = !limits.includes(props.dc);
  return (
    <Form {...props} kind="policies" removable={!fixed} fields={({ Name, Description, Rules, Datacenters }) => ({ ...(props.id === NEW ? {} : { ID: props.id }), Name, Description, Rules, Datacenters: Datacenters ?? [] })}>
      {(policy, change) => (
        <>
          {fixed && <Notice title={props.record.ID === MANAGEMENT ? "This policy is built in and allows everything. Its rules stay as they are." : "This policy is built in."} />}
          {limits.length > 0 && <Notice level={elsewhere ? "warn" : "none"} title={`This policy applies ${limitText(limits)}${elsewhere ? `, so it has no effect in ${props.dc}` : ""}.`} />}
          <TextField label="Name" value={policy.Name} onChange={(Name) => change({ Name })} hint="Letters, digits, - and _" />
          <TextField label="Description" value={policy.Description} onChange={(Description) => change({ Description })} />
          <RulesField value={policy.Rules ?? ""} readOnly={fixed || mayWrite.value !== true} onChange={(Rules) => change({ Rules })} />
        </>
      )}
    </Form>
  );
}
