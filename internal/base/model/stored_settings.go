package model

// The settings of the cluster, and each host's copy of them.
var (
	SectionSettings = declare(Document{
		Name: "settings", In: OnClusterRecord, Since: release0_7, Version: 1,
		Meaning: "The `values` from `cluster set`, and for each of the `hosts` those that its virtlvm.toml sets, as text by name.",
	})
	FileSettings = declare(Document{
		Name: "cluster-settings.json", In: InStateDir, Since: release0_7, Version: 1,
		Meaning: "The `values` and `hosts` of the section `settings` as this host has last read it, and the `vg` of the record.",
	})
)
