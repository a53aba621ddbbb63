// Names for the types that are generated from docs/openapi.yaml.
import type { components, paths } from "./schema";

export type Schemas = components["schemas"];
export type Command = Schemas["Command"];
export type CommandRequest = Schemas["CommandRequest"];
export type Drive = Schemas["GuestDrive"];
export type Grant = Schemas["Grant"];
export type Guest = Schemas["ClusterGuest"];
export type Host = Schemas["Host"];
export type Lock = Schemas["Lock"];
export type LogEntry = Schemas["LogEntry"];
export type Outage = Schemas["HostOutage"];
export type Policy = Schemas["BackupPolicy"];
export type Remedy = Schemas["Remedy"];
export type Resources = Schemas["GuestResources"];
export type Status = Schemas["Status"];
export type Volume = Schemas["Volume"];

export const isOff = (guest: Guest) => guest.state === "shut off";

type Operation<Route extends keyof paths, Method extends "get" | "post"> = NonNullable<paths[Route][Method]>;
type Json<T> = T extends { content: { "application/json": infer Body } } ? Body : never;
type RoutesWith<Method extends "get" | "post"> = {
  [Route in keyof paths]: [Operation<Route, Method>] extends [never] ? never : Route;
}[keyof paths];

export type GetRoute = RoutesWith<"get">;
export type PostRoute = RoutesWith<"post">;

/** The query parameters of a route, and the ID in its path. */
export type Query<Route extends GetRoute> = Operation<Route, "get">["parameters"] extends { query?: infer Q }
  ? ([NonNullable<Q>] extends [never] ? unknown : NonNullable<Q>) & { id?: number }
  : never;

export type Body<Route extends PostRoute> = Json<Operation<Route, "post">["requestBody"]>;

export type Result<Route extends keyof paths, Method extends "get" | "post" = "get"> =
  Operation<Route, Method> extends { responses: infer R } ? Json<R[keyof R & (200 | 202)]> : never;
