import { ActionButtons } from "../actions/ActionButton.tsx";
import { editSetting, forgetHost, unsetSetting } from "../actions/clusterSettings.ts";
import { useAccess } from "../api/access.ts";
import { useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { Rows } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";

type Setting = Schemas["ClusterSetting"];

const actionsOf = (setting: Setting) =>
  setting.cluster ? [editSetting(setting), unsetSetting(setting)] : [editSetting(setting)];

const ofHosts = ({ hosts = {} }: Setting) =>
  Object.entries(hosts)
    .map(([host, value]) => `${host}: ${value}`)
    .join("; ");

/** The settings that all hosts share. */
export function ClusterSettings() {
  const query = useLive("/v1/cluster/settings");
  const isRoot = useAccess().level === "root";
  const withKeys = [...new Set(current(query)?.settings.flatMap(({ hosts = {} }) => Object.keys(hosts)))];
  const mayForget = isRoot && withKeys.length > 0;
  return (
    <Section title="Settings of the cluster" actions={<ActionButtons of={mayForget ? [forgetHost(withKeys)] : []} />}>
      <Loaded query={query} what="the settings of the cluster">
        {({ settings, unread }) => (
          <>
            {unread && <p className="message">Warning: {unread}. Until then, this host applies these values.</p>}
            <Rows
              what="settings"
              rows={settings}
              id={({ name }) => name}
              columns={{
                Setting: ({ name }) => <strong className="nowrap">{name}</strong>,
                "In effect": ({ value }) => value,
                Default: (setting) => setting.default,
                Cluster: ({ cluster }) => cluster,
                "In virtlvm.toml": ofHosts,
                ...(isRoot && { Actions: (setting: Setting) => <ActionButtons inline of={actionsOf(setting)} /> }),
              }}
            />
          </>
        )}
      </Loaded>
      <p className="subtle">If several values are set, zeroing, the longer retention and the earlier alarm win.</p>
    </Section>
  );
}
