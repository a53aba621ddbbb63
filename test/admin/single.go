package admin

import "virtlvm/internal/api"

// WithCommand prepares a guest and a command for it, as PowerCut does, and passes the command to submit. Afterwards,
// it verifies the guest's data. It does not call submit if the seed yields no such command.
func WithCommand(driver HostileDriver, site Site, kind string, seed uint64, submit func(Request)) error {
	d := newDay(driver, site, seed, Tally{})
	return attempt(func() {
		d.setUp(1)
		g := d.guests[0]
		if seed%3 == 0 {
			d.stop(g)
		}
		switch kind {
		case api.KindBackupCreate: // its manifest records these
			d.setPolicy()
			d.neutral(api.KindGuestSet, api.GuestSetArgs{Guest: g.name, Protect: new(true), Freeze: new(false)})
		case api.KindHostRemove:
			d.failed = d.otherHost(g.home)
			driver.Fail(d.failed)
			d.observe()
		}
		for _, r := range d.request(kind, g) {
			g.rewritten = rewrites(r)
			submit(r)
		}
		d.observe()
	})
}
