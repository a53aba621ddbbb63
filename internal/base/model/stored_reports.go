package model

// DirReported has what the other hosts have told this one about themselves.
var DirReported = declare(Document{
	Name: "reported/", In: InStateDir, Since: release0_6, Version: 1,
	Meaning: "`HOST.json` has the guests that this other host last reported, and their volumes. Deletions spare them while it is down.",
})

// DocProfile is a field of the files in DirReported. Release 0.6.0 ignores it, so a host can return to that release.
var DocProfile = declare(Document{
	Name: "reported/HOST.json: profile", In: InStateDir, Since: release0_7, Version: 1,
	Meaning: "The rest of that host's [profile](profiles.md). A profile that is damaged or too large counts as missing.",
})
