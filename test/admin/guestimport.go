package admin

import (
	"fmt"
	"os"
	"path"

	"virtlvm/internal/api"
)

// importGuest imports a libvirt definition whose disks are exported files.
func (a *administrator) importGuest() {
	if len(a.files) == 0 {
		if a.export(); len(a.files) == 0 {
			return
		}
	}
	name, first := a.newName("g"), a.random.IntN(len(a.files))
	contents, disks := map[string]content{}, ""
	for i, f := range a.files[first:min(first+2, len(a.files))] {
		target := fmt.Sprintf("vd%c", 'a'+i)
		contents[target] = f.content
		disks += fmt.Sprintf("<disk type='file'><driver type='%s'/><source file='%s'/><target dev='%s'/></disk>", f.format, path.Base(f.path), target)
	}
	args := api.GuestImportArgs{Source: path.Join(a.Dir, name+".xml"), VG: pick(a, a.VGs[:]), Start: a.failed == "" && a.chance(30)}
	a.writeFile(args.Source, fmt.Sprintf("<domain><name>%s</name><memory unit='M'>48</memory><os><type>hvm</type></os><devices>%s</devices></domain>", name, disks))
	command(a, api.KindGuestImport, args, func(r api.NewGuestResult, _ api.Command) { a.addRegistered(r, contents) })
	a.trim()
}

// writeFile writes to the shared directory, which is local only if the hosts are simulated.
func (a *administrator) writeFile(name, text string) {
	if _, err := os.Stat(a.Dir); err == nil {
		must(os.WriteFile(name, []byte(text), 0o600))
		return
	}
	must(a.driver.Run(a.anyHost(), text, "runuser", "-u", "libvirt-qemu", "tee", name)) // the export squashes root
}
