// A stand-in for virtlvmd, for states that the simulated hosts cannot reach or hold.
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { json } from "node:stream/consumers";
import type { Command, CommandRequest, GetRoute, Guest, Host, Lock, Result, Schemas, Status, Volume } from "../src/api/types.ts";

const now = new Date().toISOString();
const version = { commit: "", version: "0.1.0", protocol_major: 1, protocol_minor: 0, schema: 7, host: "kvm-a" };
export const GiB = 1024 ** 3;

export const host = (name: string, more: Partial<Host> = {}): Host => ({
  ...{ name, host_id: 1, age: 1, exclusive: 1, shared: 0, state: "live", vgs: ["vg"] },
  daemon: { clock_difference: 0, latency: 0, version: "0.1.0" },
  ...more,
});

export const guest = (name: string, more: Partial<Guest> = {}): Guest => ({
  ...{ name, uuid: name, state: "running", host: "kvm-a", registered: true, defined_on: ["kvm-a"] },
  ...more,
});

export const ha = (state: Schemas["GuestHA"]["state"]) => ({ state, priority: 0, restarts: 0, max_restarts: 3 });

export const capacity = (name: string, takeover: Schemas["HostCapacity"]["takeover"]) => ({
  ...{ host: name, takeover, memory: 64 * GiB, free: GiB, assigned: 60 * GiB, guests: 2 },
});

export const volume = (name: string, more: Partial<Volume> = {}): Volume => ({
  ...{ name, uuid: name, type: "linear", size: GiB, actual: "off", wanted: "off", open: false },
  ...{ known: "lease", holders: [], guests: [] },
  ...more,
});

export const lock = ({ name, uuid, known }: Volume): Lock => ({ volume: name, uuid, known, hosts: [] });

export const command = (more: Partial<Command> = {}): Command => ({
  ...{ id: 7, kind: "volume.copy", state: "COMPLETED", side: "local", targets: ["vg/a"] },
  ...{ argv: [], cause: "operator uid 0", created: now, exit_code: -1 },
  ...more,
});

export const snapshot = (name: string, parent?: string, current = false) => ({
  ...{ name, parent, current, created: now },
  ...{ disks: [], quiesced: false, running: true },
});

export const status = (more: Partial<Status> = {}): Status => ({
  ...{ host: "kvm-a", boot_id: "", started: now, version, ready: true, break_glass: false, database: "ok", lockd: "ok" },
  ...{ guests: 0, pending: [], problems: [], vgs: [], spool: { broken: 0, waiting: 0 } },
  commands: { running: 0, skipped: 0, unresolved: 0, unsent: 0 },
  holds: { ending: 0, exclusive: 0, shared: 0 },
  ...more,
});

type Responses = { [Route in GetRoute]?: Result<Route> };

export class StubDaemon {
  readonly posted: { path: string; body: unknown; key?: string | string[] }[] = [];
  /** The paths of all requests, with their parameters. */
  readonly requested: string[] = [];
  /** The number of submissions whose response is lost. */
  lose = 0;
  hangs = false;
  /** The requests for plans. */
  readonly previews: unknown[] = [];
  /** Their tokens for a shared survey. */
  readonly displays = new Set<unknown>();
  /** Completes the plan for a request. A submission that confirms another digest is refused. */
  plan: (request: CommandRequest) => Partial<Schemas["CommandPlan"]> = () => ({});
  /** Answers to POST requests, by their paths. */
  handlers: Record<string, (body: unknown, response: ServerResponse) => unknown> = {};
  /** Answers to GET requests that depend on their parameters. */
  queries: { [Route in GetRoute]?: (parameters: URLSearchParams) => Result<Route> } = {};
  private readonly socket: string;
  private responses: Responses = {};
  private readonly streams = new Set<ServerResponse>();
  private readonly server = createServer((request, response) => {
    const path = (request.url ?? "").replace(/\?.*/, "");
    const send = (body: unknown) => response.end(JSON.stringify(body));
    this.requested.push(request.url ?? "");
    if (this.hangs && path === "/v1/version") return;
    if (request.method === "POST") {
      void json(request).then((body) => {
        if (this.handlers[path]) return this.handlers[path](body, response);
        if (path.endsWith("/plan")) {
          this.previews.push(body);
          this.displays.add(request.headers["virtlvm-display"]);
          return send({ host: "kvm-a", kind: "", targets: [], volumes: [], ...this.plan(body as CommandRequest) });
        }
        if (path === "/v1/commands" && this.isStale(body as CommandRequest)) {
          response.statusCode = 409;
          return send({ kind: "plan_changed", message: "the plan has changed" });
        }
        this.posted.push({ path: request.url ?? "", body, key: request.headers["idempotency-key"] });
        if (path === "/v1/notify/test") return send([{ host: "kvm-a" }, { host: "kvm-b", problem: "connection refused" }]);
        if (!path.startsWith("/v1/commands")) return send({ hosts: ["kvm-a"], missed: [{ host: "kvm-b", problem: "timeout" }] });
        return this.lose-- > 0 ? response.destroy() : send(command());
      });
    } else if (path === "/v1/events") {
      response.write(":\n\n");
      this.streams.add(response.on("close", () => this.streams.delete(response)));
    } else {
      const route = path.replace(/\d+$/, "{id}") as GetRoute;
      const body = this.queries[route]?.(new URLSearchParams(request.url?.slice(path.length))) ?? this.responses[route];
      response.statusCode = body ? 200 : 404;
      send(body ?? { kind: "not_found", message: `no response for ${path}` });
    }
  });

  constructor(socket: string) {
    this.socket = socket;
  }

  private isStale(request: CommandRequest) {
    return request.args.confirmed !== this.plan(request).digest;
  }

  /** Answers the next request for a console as a VNC server with a screen of that width. */
  async serveDisplay(width: number) {
    const [, socket] = (await once(this.server, "upgrade")) as [unknown, Duplex];
    const screen = Buffer.alloc(24);
    screen.writeUInt16BE(width);
    screen.writeUInt16BE(400, 2);
    const replies = [Buffer.from([1, 1]), Buffer.alloc(4), screen]; // no authentication, its success, and ServerInit
    socket.on("data", () => socket.write(replies.shift() ?? "")).on("error", () => socket.destroy());
    socket.write("HTTP/1.1 101 Switching Protocols\r\n\r\nRFB 003.008\n");
    return socket;
  }

  /** Replaces the responses and sends an event. */
  respond(responses: Responses) {
    this.responses = {
      ...{ "/v1/version": version, "/v1/status": status(), "/v1/hosts": [host("kvm-a")], "/v1/vgs": [] },
      ...{ "/v1/alarms": [], "/v1/check/alarms": [], "/v1/cluster/resources": [], "/v1/cluster/capacity": [] },
      "/v1/space": [],
      "/v1/backup/space": [],
      "/v1/access": { level: "root", grants: [], guests: [] },
      "/v1/cluster/settings": { settings: [] },
      "/v1/ha": { network_failover: false, hosts: [] },
      ...{ "/v1/backups": [], "/v1/backup/status": [], "/v1/backup/policies": [], "/v1/cluster/networks": [] },
      ...{ "/v1/cluster/guests": { host: "kvm-a", guests: [] }, "/v1/volumes": [], "/v1/locks": [], "/v1/snapshots": [] },
      ...{ "/v1/cluster/load": [], "/v1/notify": [], "/v1/alarms/silences": [] },
      ...{ "/v1/audit": { entries: [] }, "/v1/cluster/commands": [], "/v1/commands/{id}": command() },
      ...{ "/v1/log": { entries: [], cursor: 0 }, "/v1/hosts/history": { outages: [] } },
      "/v1/guests/settings": { cpus: 1, memory: GiB, protected: false },
      ...responses,
    };
    for (const stream of this.streams) stream.write("id: 1\ndata: {}\n\n");
  }

  async start() {
    await once(this.server.listen(this.socket), "listening");
  }

  async stop() {
    this.server.close().closeAllConnections();
    await once(this.server, "close");
  }
}
