package admin

import (
	"fmt"
	"os"
	"path"
	"slices"
	"time"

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
	args.StartNow = args.Start && a.chance(50)
	if simulated, ok := a.driver.(interface{ ShowToGuests(dir string) }); ok && args.StartNow {
		simulated.ShowToGuests(a.Dir)
	}
	command(a, api.KindGuestImport, args, func(r api.NewGuestResult, _ api.Command) {
		if args.StartNow {
			a.awaitCopies(r.UUID)
		}
		a.addRegistered(r, contents)
	})
	a.trim()
}

// awaitCopies waits until a guest that has started from files no longer reads from them.
func (a *administrator) awaitCopies(uuid string) {
	const attempts = 120
	hasBacking := func(d Disk) bool { return len(d.Layers) > 1 }
	for range attempts {
		isCopying := false
		for _, host := range a.state.Hosts {
			for _, dom := range slices.Concat(host.Defined, host.Running) {
				isCopying = isCopying || (dom.UUID == uuid && slices.ContainsFunc(dom.Disks, hasBacking))
			}
		}
		time.Sleep(time.Second)
		a.state = a.driver.Observe()
		if !isCopying {
			return
		}
	}
	violated("the copy of an imported guest does not end: %s", uuid)
}

// writeFile writes to the shared directory, which is local only if the hosts are simulated.
func (a *administrator) writeFile(name, text string) {
	if _, err := os.Stat(a.Dir); err == nil {
		must(os.WriteFile(name, []byte(text), 0o600))
		return
	}
	must(a.driver.Run(a.anyHost(), text, "runuser", "-u", "libvirt-qemu", "tee", name)) // the export squashes root
}
