package model

// DirHandedState has what other hosts have handed over at the stop of their unregistered guests.
var DirHandedState = declare(Document{
	Name: "registry/handed/", In: InStateDir, Since: release0_7, Version: 1,
	Meaning: "`UUID.json` has the [NVRAM and TPM state](current-guest.md#nvram-and-tpm-state) with which an unregistered guest has stopped " +
		"on another host, and the versions of the leases of its disks at that time.",
	AtStart: "Stands in for that host, if the leases rule out a later run there",
})
