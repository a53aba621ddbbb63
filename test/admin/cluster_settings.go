package admin

import (
	"slices"

	"virtlvm/internal/api"
)

// settingValues has canonical values that change nothing which other steps rely on, apart from the time that a deletion takes.
var settingValues = map[string][]string{
	"memory-overcommit": {"1", "1.5"},
	"zero-on-delete":    {"on", "off"},
	"keep-journal":      {"30d", "90d"},
	"keep-audit":        {"365d", "730d"},
	"snapshot-age":      {"30d", "off"},
}

func clusterSettingsActions() map[string]action {
	return map[string]action{api.KindClusterSet: {1, (*administrator).setCluster}}
}

// setCluster sets or unsets a value, and checks that any host shows it as soon as the command has ended.
func (a *administrator) setCluster() {
	name := pick(a, keys(settingValues))
	args := api.ClusterSetArgs{Set: map[string]string{name: pick(a, settingValues[name])}}
	if a.chance(30) {
		args = api.ClusterSetArgs{Unset: []string{name}}
	}
	command(a, api.KindClusterSet, args, func(api.ClusterSettings, api.Command) {
		var shown api.ClusterSettings
		if err := a.driver.Request(a.anyHost(), api.RouteClusterSettings, nil, &shown); err != nil || shown.Unread != "" {
			return // a fault has hit that host
		}
		if !slices.ContainsFunc(shown.Settings, func(s api.ClusterSetting) bool { return s.Name == name && s.Cluster == args.Set[name] }) {
			violated("a setting is not stored: %+v has left %+v", args, shown.Settings)
		}
	})
}

// unsetAll removes the values that the steps have left, because they keep the record of the cluster.
func (a *administrator) unsetAll() {
	var shown api.ClusterSettings
	must(a.driver.Request(a.liveHosts()[0], api.RouteClusterSettings, nil, &shown))
	for _, setting := range shown.Settings {
		if setting.Cluster != "" && settingValues[setting.Name] != nil {
			a.neutral(api.KindClusterSet, api.ClusterSetArgs{Unset: []string{setting.Name}})
		}
	}
}
