import { ActionButton, ActionButtons } from "../actions/ActionButton.tsx";
import { createGroup, evacuate, extend, grow, reduce, removeGroup, reopen } from "../actions/groups.ts";
import { useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatSize } from "../format.ts";
import { Capacity } from "../widgets/Capacity.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Meter } from "../widgets/Meter.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { Space, SpaceByGuest } from "./Space.tsx";

function Paths({ host, device, paths = [], problem }: Schemas["HostLUN"]) {
  return (
    <div className="paths">
      <strong>{host}</strong> <span className="subtle message">{device}</span>
      <div className="paths">
        {paths.map((path) => (
          <span key={path.device} className="nowrap">
            {path.device !== device && path.device} {path.state && <State state={path.state} />}
          </span>
        ))}
      </div>
      <Warning text={problem} />
    </div>
  );
}

function Group({ group: { name, luns, evacuating, volumes, size, free } }: { group: Schemas["VolumeGroup"] }) {
  const status = current(useLive("/v1/status"));
  const space = status?.vgs.find((vg) => vg.name === name);
  const actions = [extend(name), grow(name), evacuating && reopen(name), volumes > 0 ? evacuate(name) : removeGroup(name)];
  return (
    <Section title={name} actions={<ActionButtons of={actions} />}>
      <Warning text={evacuating && "It is being evacuated, and takes no new volumes"} />
      {space && <Capacity vg={{ ...space, size, free }} title={`${volumes} ${volumes === 1 ? "volume" : "volumes"}`} />}
      <Rows
        what="LUNs"
        rows={luns}
        id={(lun) => lun.uuid}
        columns={{
          LUN: (lun) => (
            <>
              <span className="message">{lun.wwid ?? lun.uuid}</span> {lun.leases && <State state="leases" />}{" "}
              {lun.closed && <State state="not allocatable" />}
            </>
          ),
          Allocated: (lun) => (
            <Meter
              name="Allocated space"
              used={lun.used}
              total={lun.size}
              text={`${formatSize(lun.used)} of ${formatSize(lun.size)}`}
            />
          ),
          Paths: (lun) => lun.hosts.map((host) => <Paths key={host.host} {...host} />),
          ...(luns.length > 1 && {
            Actions: (lun: Schemas["LUN"]) => {
              const device = lun.wwid ?? lun.hosts.find(({ host }) => host === status?.host)?.device;
              return device && !lun.leases && <ActionButton inline action={reduce(name, device)} />;
            },
          }),
        }}
      />
    </Section>
  );
}

export function Storage() {
  return (
    <>
      <ActionButtons of={[createGroup]} />
      <Loaded query={useLive("/v1/vgs")} what="the volume groups">
        {(groups) => groups.map((group) => <Group key={group.uuid} group={group} />)}
      </Loaded>
      <Space />
      <SpaceByGuest />
    </>
  );
}
