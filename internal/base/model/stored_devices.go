package model

// SectionDevices is a section of a guest's record.
var SectionDevices = declare(Document{
	Name: "devices", In: OnRecord, Since: release0_7, Version: 1,
	Meaning: "The `id` of the registration, and the vendor and product `ids` of the PCI and USB devices that the guest has last " +
		"used, by address.",
	AtStart: "An automatic restart requires the same IDs, unless the host is named",
})
