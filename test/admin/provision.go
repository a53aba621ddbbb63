package admin

import (
	"virtlvm/internal/api"
)

// publicKey is a valid key whose private half does not exist.
const publicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"

func provisionActions() map[string]action {
	return map[string]action{
		api.KindGuestCreate: {2, (*administrator).createGuest},
		api.KindGuestImport: {2, (*administrator).importGuest},
	}
}

// createGuest creates a guest from an exported file or from a template.
func (a *administrator) createGuest() {
	args := api.GuestCreateArgs{Name: a.newName("g"), VG: pick(a, a.VGs[:]), Memory: 48 << 20, Networks: []string{"none"}, Start: a.failed == "" && a.chance(30)}
	var want content
	if len(a.files) > 0 && a.chance(50) {
		f := pick(a, a.files)
		args.Image, want = f.path, f.content
	} else {
		d := a.anySpare(func(d *disk) bool { return d.owner == nil })
		if !d.template {
			a.setTemplate(d, true)
		}
		args.Image, args.Linked, want = d.top.Volume, a.chance(60), d.content
	}
	if a.chance(30) {
		want += zeros(extent)
		args.Size = want.size()
	}
	if a.chance(40) {
		args.SSHKeys = []string{publicKey}
		args.Networks = []string{"default"}
		args.Addressing = api.Addressing{IPs: []string{"192.0.2.10/24"}, Gateways: []string{"192.0.2.1"}, DNS: []string{"192.0.2.53"}}
	}
	command(a, api.KindGuestCreate, args, func(r api.NewGuestResult, _ api.Command) {
		contents := map[string]content{"vda": want}
		for _, seed := range r.Disks[1:] {
			c, err := a.state.read(Disk{Layers: []Layer{{seed.Volume, seed.Format}}})
			must(err)
			contents[seed.Target] = c
		}
		a.addRegistered(r, contents)
	})
	a.trim()
}

// addRegistered adds a guest that a command has created and registered.
func (a *administrator) addRegistered(r api.NewGuestResult, contents map[string]content) {
	a.addGuest(r.UUID, r.Host, contents)
	a.latest = a.guests[len(a.guests)-1]
	a.latest.registered = r.Registered
}
