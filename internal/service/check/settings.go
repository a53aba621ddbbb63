package check

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/settings"
)

func (s *Sources) gatherSettings(ctx context.Context, f *Facts) {
	if s.Settings != nil {
		f.Settings = s.Settings(ctx)
	}
}

// checkSettings compares the settings of the cluster with the files of the hosts.
func checkSettings(f *Facts) Result {
	survey := f.Settings
	var found findings
	if survey.Unread != "" {
		found.warn("see 'virtlvm cluster show'", "%s; this host zeroes all that it deletes, and prunes no history", survey.Unread)
	}
	for _, s := range survey.Settings {
		warnIfDiffering(&found, survey, s)
	}

	isAnySet := slices.ContainsFunc(survey.Settings, func(s api.ClusterSetting) bool { return s.Cluster != "" || len(s.Hosts) > 0 })
	if isAnySet && len(survey.Older) > 0 {
		found.warn("upgrade virtlvm there", "only the local virtlvm.toml applies on %s, which has an older release", join(survey.Older, ", "))
	}
	if survey.HasPlace && len(survey.Unstored) > 0 {
		found.warn("wait a minute, then see 'journalctl -u virtlvmd' there",
			"the record of the cluster lacks the present values of virtlvm.toml on %s", join(survey.Unstored, ", "))
	}
	return found.result("the hosts agree")
}

// warnIfDiffering names a setting to which the cluster and the hosts give different values, or that only some hosts set.
func warnIfDiffering(found *findings, survey settings.Survey, s api.ClusterSetting) {
	if len(s.Hosts) == 0 {
		return
	}
	hostsByValue := map[string][]string{}
	for _, host := range slices.Sorted(maps.Keys(s.Hosts)) {
		hostsByValue[s.Hosts[host]] = append(hostsByValue[s.Hosts[host]], host)
	}
	var sides []string
	for _, value := range slices.Sorted(maps.Keys(hostsByValue)) {
		sides = append(sides, join(hostsByValue[value], ", ")+": "+value)
	}

	without := slices.DeleteFunc(slices.Sorted(slices.Values(survey.Hosts)), func(host string) bool { return s.Hosts[host] != "" })
	switch {
	case s.Cluster != "" && hostsByValue[s.Cluster] == nil:
		sides = append(sides, "the cluster: "+s.Cluster)
	case s.Cluster == "" && len(without) > 0 && hostsByValue[s.Default] == nil:
		sides = append(sides, join(without, ", ")+": not set")
	}
	if len(sides) == 1 {
		return
	}

	if !survey.HasPlace {
		found.warn("give all hosts the same value in virtlvm.toml", "%s differs (%s), and each host applies its own", s.Key, join(sides, "; "))
		return
	}
	fix := "run " + api.Advise("virtlvm cluster set %s", api.Options{"--" + s.Name, s.Value}).String() +
		", and remove " + s.Key + " from virtlvm.toml"
	found.warn(fix, "%s differs (%s), so it is %s for all hosts", s.Key, join(sides, "; "), s.Value)
}
