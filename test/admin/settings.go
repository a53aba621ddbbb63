package admin

import (
	"virtlvm/internal/api"
)

// setGuest changes settings, none of which may affect a disk, and checks that a repetition changes nothing.
func (a *administrator) setGuest() {
	g := a.anyGuest()
	if !a.hostile && a.seedTarget(g) != "" && a.chance(60) {
		a.readdress(g)
		return
	}
	if a.chance(30) {
		a.growGuest(g.name)
		return
	}
	if a.chance(10) && a.neutral(api.KindGuestSet, api.GuestSetArgs{Guest: g.name, UpdateBootKeys: true}) {
		violated("a guest without UEFI got Secure Boot keys: %s", g.name)
	}
	args := api.GuestSetArgs{Guest: g.name, Description: new(a.newName("<text> & ")), TuneDisks: a.chance(50)}
	if a.chance(50) {
		args.CPUs, args.Boot = 2, []string{"disk"}
	}
	if a.chance(30) {
		args.PanicDevice = new(a.chance(70))
	}
	if a.chance(50) {
		args.AddTags, args.RemoveTags = []string{a.newName("tag")}, []string{"absent"}
	}
	if !a.neutral(api.KindGuestSet, args) {
		return
	}
	command(a, api.KindGuestSet, args, func(r api.GuestSetResult, _ api.Command) {
		if len(r.Changes) > 0 {
			violated("a repeated guest.set changed %s: %v", g.name, r.Changes)
		}
	})
	if a.failed == "" && a.neutral(api.KindGuestSet, api.GuestSetArgs{Guest: g.name, Protect: new(true)}) {
		if a.neutral(api.KindGuestDelete, api.GuestDeleteArgs{Guest: g.name}) {
			violated("a protected guest was deleted: %s", g.name)
		}
		a.neutral(api.KindGuestSet, api.GuestSetArgs{Guest: g.name, Protect: new(false)})
	}
}

// growGuest gives a guest room, and uses it. The memory is set back, so a running guest keeps a DIMM that its definition lacks.
func (a *administrator) growGuest(name string) {
	const small, large = 48 << 20, 176 << 20
	if !a.neutral(api.KindGuestSet, api.GuestSetArgs{Guest: name, MaxCPUs: 3, MaxMemory: 512 << 20}) {
		return
	}
	if a.chance(50) {
		a.neutral(api.KindGuestReboot, api.StopArgs{Guest: name, Force: true})
	}
	if a.neutral(api.KindGuestSet, api.GuestSetArgs{Guest: name, CPUs: 3, Memory: large}) {
		a.neutral(api.KindGuestSet, api.GuestSetArgs{Guest: name, Memory: small})
	}
}

func (a *administrator) rebootGuest() {
	g := a.anyGuest()
	if !g.running {
		a.neutral(api.KindGuestStart, api.StartArgs{Guest: g.name})
	}
	ran := g.running
	if ok := a.neutral(api.KindGuestReboot, api.StopArgs{Guest: g.name, Force: true}); !g.running && (ok || ran && a.failed == "") {
		violated("guest.reboot left a guest stopped: %s", g.name)
	}
}
