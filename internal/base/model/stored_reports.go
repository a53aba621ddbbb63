package model

// DirReported has what the other hosts have told this one about their guests.
var DirReported = declare(Document{
	Name: "reported/", In: InStateDir, Since: release0_6, Version: 1,
	Meaning: "`HOST.json` has the guests that this other host last reported, and their volumes. Deletions spare them while it is down.",
})
