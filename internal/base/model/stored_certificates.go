package model

// FileCertificates is the source of the files that package pki gives to QEMU.
var FileCertificates = declare(Document{
	Name: "certificates.json", In: InStateDir, Since: release0_6, Version: 1,
	Meaning: "This host's authority and keys for [encrypted migrations](../how-to/migrate-guests.md#encrypt-migrations), and the " +
		"authorities of the other hosts. It is replaced if it is lost. QEMU's copies in `/etc/pki/qemu` begin with their version " +
		"and checksum.",
})
