//go:build e2e

package scenario

// refusal is a documented limit, as regular expressions for the cells, the command types and the message.
type refusal struct{ cells, kinds, message string }

// expectedRefusals lists the only failures that the matrix accepts. The guest must be unchanged after each.
func expectedRefusals() []refusal {
	const (
		files    = "^(install-default|install-generic|manager-pool|ovirt-file|nova-file),"
		overlays = "^(ovirt-file|ovirt-template|nova-file|virtlvm-linked),"
	)
	return []refusal{
		{",running", "guest.start", "is already running"},
		{",stopped", "guest.reboot", "is not running"},
		{",stopped", "guest.(pause|resume)", "is not running"},
		{"", "guest.insert", "no file is specified"},
		{"", "guest.reset-state", "does not use UEFI"},
		{"^virtlvm", "guest.resolve", "no conflicting edits"},
		{"^virtlvm.*stopped", "guest.(migrate|move)", "is registered, so .* already has its definition"},
		{files, "guest.migrate", "put it on storage that both hosts share"},                                  // libvirt takes the shared directory for a local one
		{"^manager-desktop,.*running", "guest.move", "has internal snapshots|has no disk to move to vg_san"}, // it has never left
		{"^manager-desktop,", "guest.move", "has internal snapshots .*changing its format would drop them"},
		{"^manager-luks,", "guest.move", "changing its format would write clear text"},
		{overlays, "guest.move", "has the backing image .*flatten it first"},
		{files, "snapshot.create", "is not on a managed volume"},
		{"^manager-desktop,", "snapshot.create", "internal snapshots"},
		{"^ovirt-thin,", "snapshot.create", "marked snapshot='no'"},
	}
}
