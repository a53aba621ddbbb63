package model

// FileNeeds is what a host remembers of the secrets and network filters of registered guests.
var FileNeeds = declare(Document{
	Name: "needs.json", In: InStateDir, Since: release0_7, Version: 1,
	Meaning: "The IDs of the [needed secrets and filters](needs.md) that this host has had, and the hosts whose copies differ.",
})
