import { ActionButton, ActionButtons } from "../actions/ActionButton.tsx";
import { addTarget, deleteTarget, editTarget, testTarget, unsilence } from "../actions/notifications.ts";
import { useClient, useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatPeriod, formatTime } from "../format.ts";
import { Age } from "../widgets/Age.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { Warning } from "../widgets/Warning.tsx";

function Delivery({ last_sent, last_sender, problem }: Schemas["NotifyTarget"]) {
  return (
    <>
      {last_sent ? <Age time={last_sent} /> : <span className="subtle">none</span>}{" "}
      {last_sender && <span className="subtle nowrap">from {last_sender}</span>}
      <Warning text={problem} />
    </>
  );
}

function Targets() {
  const query = useLive("/v1/notify");
  const existing = current(query);
  return (
    <Section
      title="Targets"
      actions={existing && <ActionButtons of={[addTarget("mail", existing), addTarget("webhook", existing)]} />}
    >
      <Loaded query={query} what="the targets">
        {(targets) =>
          targets.length === 0 ? (
            <Warning text="No target is set, so nobody is notified of an alarm" />
          ) : (
            <Rows
              what="targets"
              rows={targets}
              id={({ name }) => name}
              secondary={["Type"]}
              columns={{
                Name: ({ name }) => <strong>{name}</strong>,
                Type: ({ type }) => type,
                Destination: ({ mail, webhook }) => (
                  <span className="message">{mail ? `${mail.to.join(", ")} through ${mail.server}` : webhook?.url}</span>
                ),
                Heartbeat: ({ heartbeat_seconds: seconds }) =>
                  seconds ? formatPeriod(seconds) : <span className="subtle">off</span>,
                "Last delivery": (target) => <Delivery {...target} />,
                Actions: (target) => <ActionButtons inline of={[testTarget(target), editTarget(target), deleteTarget(target)]} />,
              }}
            />
          )
        }
      </Loaded>
      <p className="subtle">Only root can change or test a target; that needs administrative access.</p>
    </Section>
  );
}

export function Notifications() {
  return (
    <>
      {useClient().writable ? (
        <Targets />
      ) : (
        <Section title="Targets">
          <p className="subtle">Listing the targets needs administrative access.</p>
        </Section>
      )}
      <Section title="Silences">
        <Loaded query={useLive("/v1/alarms/silences")} what="the silences">
          {(silences) => (
            <Rows
              what="silences"
              rows={silences}
              id={({ key }) => key}
              columns={{
                Alarm: ({ key }) => <span className="message">{key}</span>,
                Until: ({ until }) => <time dateTime={until}>{formatTime(until)}</time>,
                Actions: ({ key }) => <ActionButton inline action={unsilence(key)} />,
              }}
            />
          )}
        </Loaded>
      </Section>
    </>
  );
}
