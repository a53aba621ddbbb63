//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestHADeaths ends kvm-c in each way. The others must name the cause while it is down, and again after it has lost its state.
func TestHADeaths(t *testing.T) {
	minutes.run(t,
		scenario{"power_cut", deathByPowerCut, true},
		scenario{"shutdown", deathByShutdown, true},
		scenario{"lost_network", deathByNetwork, true},
		scenario{"dead_daemon", deathOfDaemon, true},
	)
	realSanlock.run(t, scenario{"lost_storage", deathByStorage, true})
	kernel.run(t, scenario{"exhausted_memory", deathByMemory, true})
}

// death is one outage of kvm-c, which runs the HA guest dy-ha and the unregistered dy-loose.
type death struct {
	*env
	victim *cluster.Host
	began  time.Time // by the clock of kvm-b
}

func newDeath(e *env) *death {
	d := &death{env: e, victim: e.hosts[2]}
	e.alarmGuest("dy-ha", "", e.volumeDisk("dy-ha"))
	e.alarmGuest("dy-loose", "", e.volumeDisk("dy-loose"))
	for _, h := range []*cluster.Host{e.a, e.b} { // kvm-c may lack their machine type
		e.must(h, "virsh -q undefine dy-ha")
	}
	e.must(d.victim, "virtlvm guest register dy-ha && virtlvm ha enable dy-ha && virsh -q start dy-ha && virsh -q start dy-loose && sync")
	for _, h := range []*cluster.Host{e.a, e.b} {
		e.until(h, "virtlvm host show kvm-c | grep ^uptime:")
	}
	time.Sleep(25 * time.Second) // each host polls the leases, and kvm-c sends its guests

	var err error
	d.began, err = time.Parse(time.RFC3339, e.must(e.b, "date -Iseconds"))
	require.NoError(e, err)
	return d
}

// await waits until a host tells of exactly one new outage, which has a cause and a property.
func (d *death) await(h *cluster.Host, cause string, property func(api.HostOutage) bool) (o api.HostOutage) {
	d.Helper()
	require.NoError(d, cluster.Eventually(d.ctx, 8*time.Minute, func() error {
		var shown struct{ History api.HostHistory }
		if err := h.Ask(d.ctx, &shown, "host", "show", d.victim.Name); err != nil {
			return err
		}
		outages := slices.DeleteFunc(shown.History.Outages, func(o api.HostOutage) bool { return o.Noticed.Before(d.began) })
		if len(outages) == 1 && outages[0].Cause == cause && property(outages[0]) {
			o = outages[0]
			return nil
		}
		time.Sleep(5 * time.Second)
		return fmt.Errorf("%s tells of %+v", h.Name, outages)
	}))
	return o
}

// hasFates accepts an outage with these guests, as "NAME FATE".
func hasFates(want ...string) func(api.HostOutage) bool {
	return func(o api.HostOutage) bool {
		var fates []string
		for _, guest := range o.Guests {
			if strings.HasPrefix(guest.Name, "dy-") {
				fates = append(fates, guest.Name+" "+guest.Fate)
			}
		}
		return slices.Equal(fates, want)
	}
}

// explained requires both other hosts to name the cause while kvm-c is down.
func (d *death) explained(cause string, fates ...string) api.HostOutage {
	d.Helper()
	d.await(d.a, cause, hasFates(fates...))
	o := d.await(d.b, cause, hasFates(fates...))
	d.Log(d.must(d.b, "virtlvm host show kvm-c"))
	assert.Zero(d, o.Ended)
	assert.NotEmpty(d, o.Evidence)
	assert.NotEmpty(d, o.Figures)

	public := d.must(d.b, "setpriv --reuid nobody --regid nogroup --clear-groups sh -c "+
		"'virtlvm host show kvm-c --json; virtlvm status --json; virtlvm alarm list --json; true'")
	assert.Contains(d, public, "kvm-c")
	assert.NotContains(d, public, o.Summary)
	return o
}

// remembered waits for the return of kvm-c, wipes its state, restarts the daemons of the others, and asks again.
func (d *death) remembered(cause string, events ...string) {
	d.Helper()
	hasEnded := func(o api.HostOutage) bool {
		return !o.Ended.IsZero() && (o.Found != nil || o.Type == api.LogHostSilent)
	}
	d.await(d.b, cause, hasEnded)
	d.must(d.victim, "virtlvm host restore kvm-c || true")
	d.removeGuests("dy-")

	d.must(d.victim, "systemctl stop "+cluster.Units+" && rm -r /var/lib/virtlvm/*")
	d.must(d.a, "systemctl restart virtlvmd")
	d.must(d.victim, "systemctl start "+cluster.Units)
	d.await(d.a, cause, hasEnded)
	o := d.await(d.victim, cause, hasEnded)
	d.Log(d.must(d.a, "virtlvm host show kvm-c"))

	var log api.Log
	require.NoError(d, d.a.Ask(d.ctx, &log, "log", "--since", d.began.Add(-5*time.Minute).Format(time.RFC3339), "--limit", "1000"))
	var logged []string
	for _, entry := range log.Entries {
		isOfThisOutage := entry.Time.After(d.began) || (entry.Outage != nil && entry.Outage.Noticed.After(d.began))
		isAboutHost := entry.Event && strings.HasPrefix(entry.Type, "host.") && entry.Type != api.LogHostBooted
		isTheBoot := entry.Found != nil && o.Found != nil && entry.Found.Boot == o.Found.Boot
		isCrash := entry.Type == api.LogGuestCrashed && !entry.Time.Before(o.Began)
		if (isAboutHost && isOfThisOutage) || isTheBoot || isCrash {
			logged = append(logged, entry.Type+" "+entry.Object)
		}
	}
	assert.ElementsMatch(d, append(events, "host.returned kvm-c"), logged)
}

// failed checks an outage in which both guests have crashed.
func (d *death) failed(cause string) api.HostOutage {
	d.Helper()
	o := d.explained(cause, "dy-ha restarted", "dy-loose down")
	assert.Positive(d, o.Guests[0].DownSeconds)
	d.rejoin(d.victim)
	d.remembered(cause, "host.failed kvm-c", "guest.crashed dy-ha", "guest.crashed dy-loose", "host.booted kvm-c")
	return o
}

func deathByPowerCut(e *env) {
	d := newDeath(e)
	require.NoError(e, d.victim.Kill())
	d.failed(api.CauseSudden)
}

func deathByShutdown(e *env) {
	d := newDeath(e)
	e.must(d.victim, "virsh -q destroy dy-loose && systemctl enable --now virtlvm-shutdown")
	e.goesDown(d.victim)
	d.explained(api.CauseShutdown, "dy-ha moved", "dy-loose down")
	e.rejoin(d.victim)
	e.until(d.victim, "systemctl disable --now virtlvm-shutdown")
	d.remembered(api.CauseShutdown, "host.shutdown kvm-c", "host.booted kvm-c")
}

func deathByNetwork(e *env) {
	d := newDeath(e)
	require.NoError(e, d.victim.Isolate(e.ctx))
	d.explained(api.CauseNetwork, "dy-ha unknown", "dy-loose unknown")
	require.NoError(e, d.victim.Rejoin(e.ctx))
	d.await(e.b, api.CauseNetwork, hasFates("dy-ha survived", "dy-loose survived"))
	d.remembered(api.CauseNetwork, "host.silent kvm-c")
}

func deathOfDaemon(e *env) {
	d := newDeath(e)
	const config = "/etc/virtlvm/virtlvm.toml"
	e.must(d.victim, "echo '[broken' >>"+config+" && systemctl kill --kill-whom=main -s KILL virtlvmd")
	d.explained(api.CauseDaemon, "dy-ha unknown", "dy-loose unknown")
	e.must(d.victim, "sed -i '$d' "+config+" && systemctl restart virtlvmd")
	d.remembered(api.CauseDaemon, "host.silent kvm-c")
}

// deathByStorage has no kill command, so only the watchdog can end the guests.
func deathByStorage(e *env) {
	d := newDeath(e)
	e.must(d.victim, "cp /etc/lvm/lvm.conf /srv && sed -i /lease-lost/d /etc/lvm/lvm.conf && sync && "+
		"dmsetup wipe_table "+cluster.VG+"-lvmlock")
	_, err := d.victim.Ended(e.ctx, time.Now())
	require.NoError(e, err)
	o := d.failed(api.CauseStorage)
	assert.Equal(e, "its watchdog has reset it after it had lost its storage", o.Summary)
	assert.Contains(e, o.Evidence, "sanlock could not renew its lease")
	e.must(d.victim, "mv /srv/lvm.conf /etc/lvm")
}

// deathByMemory cuts the power as an administrator would.
func deathByMemory(e *env) {
	d := newDeath(e)
	e.must(d.victim, "systemd-run -q --collect -p OOMScoreAdjust=1000 tail /dev/zero")
	e.until(d.victim, "journalctl -q -b -k | grep 'Out of memory'")
	time.Sleep(10 * time.Second) // less than a round
	require.NoError(e, d.victim.Kill())
	o := d.failed(api.CauseMemory)
	assert.Contains(e, o.Evidence, "its kernel has killed processes for lack of memory")
}
