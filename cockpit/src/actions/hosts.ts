import { checkbox, type Action } from "./action.ts";

export const drain = (host: string): Action => ({
  verb: "Drain",
  title: `Drain ${host}`,
  fields: [{ name: "to-host", label: "Destination", type: "host", optional: true, except: host }],
  request: (value) => ({ kind: "host.drain", args: { host, to: value("to-host") || undefined } }),
});

export const evacuate = (host: string): Action => ({
  verb: "Restart guests elsewhere",
  title: `Restart the guests of ${host} on other hosts`,
  explanation: "The request travels through the shared storage. The host stays drained until you restore it.",
  destroys: { name: host, warning: "Its registered guests are shut down, or powered off after two minutes." },
  request: () => ({ kind: "host.evacuate", args: { host } }),
});

export const networkFailover = (on: boolean): Action => ({
  verb: on ? "Turn on network failover" : "Turn off network failover",
  title: on ? "Move HA guests away from a lost uplink" : "Leave HA guests on a host that has lost their uplink",
  request: () => ({ kind: "ha.set", args: { network_failover: on } }),
});

export const restore = (host: string): Action => ({
  verb: "Restore",
  title: `Return ${host} to service`,
  request: () => ({ kind: "host.restore", args: { host } }),
});

export const syncHost = (host: string): Action => ({
  verb: "Sync",
  title: `Give ${host} what the guests need`,
  explanation: "Copies the libvirt networks, secrets and network filters that it lacks, and lists what is left to you.",
  request: () => ({ kind: "host.sync", args: { host } }),
});

export const removeHost = (host: string): Action => ({
  verb: "Remove",
  title: `Remove ${host} from the cluster`,
  destroys: { name: host, warning: "Its alarm, keys and HA entries are removed. It can join again only through virtlvm setup." },
  fields: [checkbox("lose-secrets", "Give up the secrets that only this host has", { advanced: true })],
  request: (value) => ({ kind: "host.remove", args: { host, lose_secrets: value("lose-secrets") ? true : undefined } }),
});

export const balance: Action = {
  verb: "Balance",
  title: "Balance the cluster",
  explanation: "Separates the members of keep-apart groups and evens out the memory of the hosts, with the fewest migrations.",
  request: () => ({ kind: "cluster.balance", args: {} }),
};

export const shutDownCluster: Action = {
  verb: "Shut down all guests",
  title: "Shut down all guests of all hosts",
  fields: [checkbox("force", "Power off after five minutes")],
  destroys: { name: "all", warning: "Every guest stops, and HA restarts none." },
  request: (value) => ({ kind: "cluster.shutdown", args: { force: Boolean(value("force")) } }),
};

export const startCluster: Action = {
  verb: "Start after shutdown",
  title: "Start the guests that ran before all were shut down",
  request: () => ({ kind: "cluster.start", args: {} }),
};
