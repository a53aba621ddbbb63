// The addresses that cloud-init gives to a guest.
import type { Schemas } from "../api/types.ts";
import { edits, ifSet, words, type Action, type Field, type Value } from "./action.ts";

type Addresses = Schemas["SeedAddresses"];

/** The fields for the addresses of a new guest. */
export function addressFields(shownIf?: Field["shownIf"]): Field[] {
  const besideAddress = { optional: true, shownIf: (value: Value) => Boolean(value("ip")) };
  return [
    {
      name: "ip",
      label: "IP addresses",
      optional: true,
      shownIf,
      help: "For cloud-init, such as 192.0.2.10/24. By default, it uses DHCP.",
    },
    { name: "gateway", label: "Gateways", ...besideAddress, help: "One for IPv4, one for IPv6." },
    { name: "dns", label: "Name servers", ...besideAddress, help: "By default, those of the host." },
  ];
}

export const addressesOf = (value: Value) => ({
  ips: ifSet(value("ip"), words),
  gateways: ifSet(value("gateway"), words),
  dns: ifSet(value("dns"), words),
});

export function describeAddresses({ mac, ips = [], gateways, dns }: Addresses) {
  const parts = [...ips, gateways && `gateway ${gateways.join(" and ")}`, dns && `name server ${dns.join(" and ")}`];
  return `${parts.filter(Boolean).join(", ")} on ${mac}`;
}

export function setAddresses(guest: string, now: Addresses[] = []): Action {
  const present = (part: "ips" | "gateways" | "dns") => now.flatMap((card) => card[part] ?? []).join(", ");
  const fields: Field[] = [
    { name: "ip", label: "IP addresses", initial: present("ips"), help: "Such as 192.0.2.10/24, or dhcp." },
    { name: "gateway", label: "Gateways", initial: present("gateways"), optional: true, help: "One for IPv4, one for IPv6." },
    { name: "dns", label: "Name servers", initial: present("dns"), optional: true, help: "By default, those of the host." },
  ];
  return {
    verb: "Set addresses",
    title: `Set the IP addresses of ${guest}`,
    explanation: "cloud-init applies them at the next boot. The guest must have a seed.",
    fields,
    request(value) {
      const edited = edits(fields, value);
      return {
        kind: "guest.set",
        args: { guest, ips: words(value("ip")), gateways: edited("gateway", words), dns: edited("dns", words) },
      };
    },
  };
}
