import { Flex } from "@patternfly/react-core";
import { ActionButtons } from "../actions/ActionButton.tsx";
import { describeDiskLimit, formatLimit } from "../actions/limits.ts";
import { describeAddresses, setAddresses } from "../actions/addresses.ts";
import { addInterface, changeInterface, editSettings, protect, removeInterface, updateBootKeys } from "../actions/settings.ts";
import { useLive } from "../api/session.ts";
import { isOff, type Guest, type Schemas } from "../api/types.ts";
import { formatSize } from "../format.ts";
import { Loaded } from "../widgets/Loaded.tsx";
import { MachinesLink } from "../widgets/MachinesLink.tsx";
import { Facts, Section } from "../widgets/Section.tsx";
import { Warning } from "../widgets/Warning.tsx";

function Interface({ guest, nic }: { guest: string; nic: Schemas["GuestInterface"] }) {
  const parts = [
    nic.network,
    nic.vlan && `VLAN ${nic.vlan}`,
    nic.trunk && `trunk ${nic.trunk.join(" ")}`,
    nic.port_group && `port group ${nic.port_group}`,
    nic.limit && `at most ${formatLimit(nic.limit)} per second`,
    nic.down && "link down",
  ];
  return (
    <Flex role="group" aria-label={`Interface ${nic.mac}`}>
      <span>{parts.filter(Boolean).join(", ")}</span>
      <span className="subtle">
        {nic.mac} {nic.model}
      </span>
      <ActionButtons inline of={[changeInterface(guest, nic), removeInterface(guest, nic)]} />
    </Flex>
  );
}

function describeSize(cpus?: number, memory?: number) {
  const parts = [cpus && (cpus === 1 ? "1 CPU" : `${cpus} CPUs`), memory && formatSize(memory)].filter(Boolean);
  return parts.length > 0 ? parts.join(", ") : undefined;
}

export function Settings({ guest }: { guest: Guest }) {
  const { name } = guest;
  return (
    <Loaded query={useLive("/v1/guests/settings", { guest: name })} what="the settings">
      {(now) => (
        <Section
          title="Settings"
          actions={
            <>
              <ActionButtons
                of={[
                  editSettings(guest, now),
                  addInterface(name),
                  now.interfaces && setAddresses(name, now.addresses),
                  now.uefi && isOff(guest) && updateBootKeys(name),
                  protect(name, !now.protected),
                ]}
              />
              <MachinesLink guest={guest} />
            </>
          }
        >
          <Warning text={now.pending && `Pending until the next reboot: ${now.pending.join(", ")}`} />
          <Warning text={guest.broken_rules && `Broken placement rules: ${guest.broken_rules.join(". ")}`} />
          <Facts
            facts={{
              Description: now.description,
              Tags: now.tags?.join(", "),
              "Allowed hosts": guest.rules?.hosts?.join(", "),
              "Keep-apart group": guest.rules?.apart,
              "Keep-together group": guest.rules?.together,
              "Room to grow to": describeSize(now.max_cpus, now.max_memory),
              "Online in the guest": describeSize(now.online?.cpus, now.online?.memory),
              "Disk limit": describeDiskLimit(now.disk_limit),
              "CPU weight": now.cpu_weight?.toString(),
              "Other limits": now.other_limits?.join("; "),
              "CPU model": now.cpu,
              "Boot order": now.boot?.join(", "),
              Interfaces: now.interfaces?.map((nic) => <Interface key={nic.mac} guest={name} nic={nic} />),
              "Addresses from cloud-init": now.addresses?.map(describeAddresses).join("; "),
              "Delete protection": now.protected ? "on" : "off",
            }}
          />
        </Section>
      )}
    </Loaded>
  );
}
