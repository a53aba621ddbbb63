// Actions for notification targets and silences. They are not commands, so that no journal stores a secret.
import type { Schemas } from "../api/types.ts";
import { formatPeriod, parsePeriod } from "../format.ts";
import { ifSet, lines, periodHelp, type DirectAction, type Field, type Value } from "./action.ts";

type Target = Schemas["NotifyTarget"];

const stored = {
  success: (hosts: string) => `Stored on ${hosts}`,
  failure: (host: string) => `${host} receives the change when it can be reached`,
};

const byHost = ({ hosts, missed = [] }: Schemas["Replication"]) => [...hosts.map((host) => ({ host })), ...missed];

/** Parses lines of the form "Name: value". An error must not quote a line, which may be a secret. */
export function parseHeaders(text: string): Record<string, string> {
  return Object.fromEntries(
    lines(text).map((line, i) => {
      const [, name, value] = /^([^\s:]+):\s*(.+)$/.exec(line) ?? [];
      if (!name || !value) throw new Error(`header ${i + 1} is invalid; specify a name, a colon and a value`);
      return [name, value];
    }),
  );
}

const mailFields = (mail?: Schemas["MailSettings"]): Field[] => [
  { name: "server", label: "SMTP server", initial: mail?.server, help: "HOST or HOST:PORT." },
  { name: "security", label: "Encryption", choices: ["starttls", "tls", "none"], initial: mail?.security ?? "starttls" },
  { name: "from", label: "Sender", initial: mail?.from },
  { name: "to", label: "Recipients", type: "lines", initial: mail?.to.join("\n"), help: "One address per line." },
  { name: "user", label: "User", initial: mail?.user, optional: true },
  { name: "password", label: "Password", type: "password", shownIf: (value) => Boolean(value("user")) },
];

const mailOf = (value: Value): Schemas["MailSettings"] => ({
  server: value("server"),
  security: value("security") as Schemas["MailSettings"]["security"],
  from: value("from"),
  to: lines(value("to")),
  user: value("user") || undefined,
  password: value("password") || undefined,
});

const noProxy = "none";

/** The present proxy is read without its user and password, so to send it back would remove them. */
const proxyField = (present?: string): Field => ({
  name: "proxy",
  label: "Proxy",
  optional: !present,
  help: present
    ? `At present ${present}. Enter it again, with its user and password if it has any, or ${noProxy}.`
    : "Such as http://proxy:3128. A user and password in it are not shown afterwards.",
});

const webhookFields = (webhook?: Schemas["WebhookSettings"]): Field[] => [
  { name: "url", label: "URL", help: "Only its scheme and host are shown afterwards." },
  {
    name: "format",
    label: "Format",
    choices: ["plain", "slack", "mattermost", "teams", "discord", "telegram", "ntfy", "gotify"],
    initial: webhook?.format ?? "plain",
  },
  proxyField(webhook?.proxy),
  {
    name: "header",
    label: "Headers",
    type: "lines",
    optional: true,
    initial: Object.keys(webhook?.headers ?? {})
      .map((name) => `${name}: `)
      .join("\n"),
    help: "One per line, such as Authorization: Bearer TOKEN. The values are not shown afterwards.",
  },
];

const webhookOf = (value: Value): Schemas["WebhookSettings"] => ({
  url: value("url"),
  headers: parseHeaders(value("header")),
  format: value("format") === "plain" ? undefined : (value("format") as Schemas["WebhookSettings"]["format"]),
  proxy: ["", noProxy].includes(value("proxy")) ? undefined : value("proxy"),
});

function targetAction(target: Pick<Target, "type"> & Partial<Target>, taken: Target[] = []) {
  const isMail = target.type === "mail";
  return {
    outcomes: stored,
    fields: [
      { name: "name", label: "Name", shownIf: () => !target.name },
      ...(isMail ? mailFields(target.mail) : webhookFields(target.webhook)),
      { name: "ca", label: "Private CA", type: "lines", optional: true, initial: target.ca, help: "Certificates in PEM form." },
      {
        name: "heartbeat",
        label: "Heartbeat",
        optional: true,
        initial: target.heartbeat_seconds ? formatPeriod(target.heartbeat_seconds) : undefined,
        help: `Sends a message after this time without any. ${periodHelp}`,
      },
    ],
    send: async (client, value) => {
      const name = target.name ?? value("name");
      if (taken.some((other) => other.name === name))
        throw new Error(`target ${name} already exists; edit it, or choose another name`);
      const settings = { ...(isMail ? { mail: mailOf(value) } : { webhook: webhookOf(value) }), ca: value("ca") || undefined };
      return byHost(
        await client.post("/v1/notify/set", { name, ...settings, heartbeat_seconds: ifSet(value("heartbeat"), parsePeriod) }),
      );
    },
  } satisfies Partial<DirectAction>;
}

export const addTarget = (type: Target["type"], existing: Target[]): DirectAction => ({
  verb: `Add ${type} target`,
  title: `Add a ${type} target`,
  ...targetAction({ type }, existing),
});

export const editTarget = (target: Target): DirectAction => ({
  verb: "Edit",
  title: `Edit notification target ${target.name}`,
  explanation: "Its secrets cannot be read back, so enter them again.",
  ...targetAction(target),
});

export const testTarget = ({ name }: Target): DirectAction => ({
  verb: "Test",
  title: `Send a test message to ${name}`,
  explanation: "Each host sends one, because any of them may have to report an alarm.",
  outcomes: { success: (hosts) => `Delivered from ${hosts}`, failure: (host) => `Not delivered from ${host}` },
  send: (client) => client.post("/v1/notify/test", { name }),
});

export const deleteTarget = ({ name }: Target): DirectAction => ({
  verb: "Delete",
  title: `Delete notification target ${name}`,
  explanation: "It receives no more alarms.",
  danger: true,
  outcomes: stored,
  send: async (client) => byHost(await client.post("/v1/notify/delete", { name })),
});

export const silence = (key: string): DirectAction => ({
  verb: "Silence",
  title: `Silence alarm ${key}`,
  explanation: "The alarm stays listed, but causes no notifications.",
  fields: [{ name: "for", label: "Duration", initial: "1d", help: periodHelp }],
  outcomes: stored,
  send: async (client, value) => byHost(await client.post("/v1/alarms/silence", { key, seconds: parsePeriod(value("for")) })),
});

export const unsilence = (key: string): DirectAction => ({
  verb: "Unsilence",
  title: `End the silence of alarm ${key}`,
  outcomes: stored,
  send: async (client) => byHost(await client.post("/v1/alarms/unsilence", { key })),
});
