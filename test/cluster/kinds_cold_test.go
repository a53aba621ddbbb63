package cluster

import (
	"encoding/json"
	"errors"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

var coldMove = api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}

func TestColdMoveAndBack(t *testing.T) {
	suite.Ordinary(t)
	r := coldRig(t)
	assert.Contains(t, r.plan(r.a, api.KindGuestMove, coldMove), api.PlannedVolume{
		Volume: coldTPMDir, Guest: "vm1", Disk: "tpm", Tier: api.TierFull, To: "kvm-b", Bytes: 4, Reason: "this state is copied and verified",
	})
	w := r.mustAsk(r.a, api.KindGuestMove, coldMove)
	assert.Equal(t, "guest vm1 is defined on kvm-b, and no longer on kvm-a; its nvram and tpm state was copied and verified", w.endsAs(done))
	assert.NotContains(t, string(w.c.Plan), "archive")
	r.hasGuest(r.b)
	assert.NoDirExists(t, r.a.dir+coldTPMDir)
	assert.NoFileExists(t, r.a.dir+coldNVRAM)

	r.putFile(r.a, coldTPM, "other")
	reason := r.mustAsk(r.b, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-a", Offline: true}).endsAs(done)
	r.hasGuest(r.a)
	r.hasGuest(r.b)
	assert.Contains(t, reason, coldTPMDir+".replaced-kvm-b-8.1")
	assert.Equal(t, "other", hostFile(r.a, coldTPMDir+".replaced-kvm-b-8.1/tpm2/tpm2-00.permall"))
}

func TestColdMoveLocations(t *testing.T) {
	suite.Ordinary(t)
	for path, device := range map[string]string{
		coldTPMDir + "/tpm1.2/tpm-00.permall":     "<tpm><backend type='emulator' version='1.2'/></tpm>",
		"/srv/tpm/file":                           emulatedTPM("<source type='file' path='/srv/tpm/file'/>"),
		"/srv/tpm/tpm2-00.permall":                emulatedTPM("<source type='dir' path='/srv/tpm/'/>"),
		"/srv/pstore":                             "<pstore backend='acpi-erst'><path>/srv/pstore</path></pstore>",
		"/var/lib/libvirt/qemu/nvram/vm1_VARS.fd": "",
	} {
		r := coldRig(t)
		r.extendVM1(r.a, "", device)
		r.putFile(r.a, path, "content")
		r.mustAsk(r.a, api.KindGuestMove, coldMove).endsAs(done)
		assert.Equal(t, "content", hostFile(r.b, path), path)
		assert.NoFileExists(t, r.a.dir+path)
	}
}

func TestColdMoveLeavesSharedState(t *testing.T) {
	suite.Ordinary(t)
	r := coldRig(t)
	r.volume("vg_san", "vars", rigSize)
	r.extendVM1(r.a, "<nvram type='block'><source dev='/dev/vg_san/vars'/></nvram>", emulatedTPM(""))
	require.NoError(t, os.MkdirAll(r.b.dir+"/var/lib/libvirt", 0o700))
	require.NoError(t, os.Symlink(r.a.dir+"/var/lib/libvirt/swtpm", r.b.dir+"/var/lib/libvirt/swtpm"))
	assert.NotContains(t, r.mustAsk(r.a, api.KindGuestMove, coldMove).endsAs(done), "copied")
	assert.Equal(t, "seed", hostFile(r.b, coldTPM))
	assert.False(t, r.isDefined(r.a))
}

func TestColdMoveCrashes(t *testing.T) {
	suite.Sweep(t)
	for _, cancelled := range []bool{false, true} {
		eachCrash(t, withGuestState, func(t *testing.T, r *rig) {
			w := r.mustAsk(r.a, api.KindGuestMove, coldMove)
			w.restart = func() {
				if r.isDefined(r.a) {
					r.hasGuest(r.a)
				} else {
					r.hasGuest(r.b)
				}
				if r.a.StartDaemon(); cancelled {
					w.cancel("operator uid 0")
				}
			}
			has, lacks := r.b, r.a
			if v := w.end(); v.Outcome != done {
				require.Equal(t, "start job", r.kill.hit, v.Reason)
				has, lacks = r.a, r.b
			}
			r.hasGuest(has)
			assert.False(t, r.isDefined(lacks))
			require.NoError(t, has.Virt.Start(ctx, "vm1"))
		})
	}
}

// Each event happens while the source's daemon is down, just before or after the state was first sent.
func TestColdMoveInterrupted(t *testing.T) {
	suite.Ordinary(t)
	startOnB := func(r *rig) {
		require.NoError(r.t, r.b.Virt.Start(ctx, "vm1"))
		r.putFile(r.b, coldTPM, "newer")
	}
	for name, tt := range map[string]struct {
		sent     bool
		event    func(*rig)
		onA, onB string // TPM state; "": the guest is not defined there
	}{
		"runs on the source":         {true, (*rig).startVM1, "seed", ""},
		"ran on the source":          {true, func(r *rig) { r.putFile(r.a, coldTPM, "newer") }, "", "newer"},
		"redefined":                  {false, func(r *rig) { r.extendVM1(r.a, "", emulatedTPM("")) }, "seed", ""},
		"runs there with its state":  {true, startOnB, "", "newer"},
		"runs there without a state": {false, startOnB, "seed", "newer"},
		"cannot be written":          {false, func(r *rig) { r.putFile(r.b, "/var/lib/libvirt/swtpm", "") }, "seed", ""},
		"undefined there":            {true, func(r *rig) { require.NoError(r.t, r.b.Virt.UndefineStopped(ctx, "vm1")) }, "seed", ""},
		"runs before the undefine":   {true, func(r *rig) { r.beforeUndefine = sync.OnceFunc(r.startVM1) }, "seed", ""},
		"ran before the undefine":    {true, func(r *rig) { r.beforeUndefine = func() { r.putFile(r.a, coldTPM, "newer") } }, "", "newer"},
	} {
		t.Run(name, func(t *testing.T) {
			r := coldRig(t)
			w := r.mustAsk(r.a, api.KindGuestMove, coldMove)
			r.kill.arm(0, "/v1/peer/guest/state", tt.sent)
			w.restart = func() { r.a.StartDaemon(); tt.event(r) }
			v := w.end()
			assert.Equal(t, tt.onA == "", v.Outcome == done, v.Reason)
			for h, want := range map[*Host]string{r.a: tt.onA, r.b: tt.onB} {
				if assert.Equal(t, want != "", r.isDefined(h), h.Name) && want != "" {
					assert.Equal(t, want, hostFile(h, coldTPM), h.Name)
				}
			}
		})
	}
}

func TestColdMoveCancelledWhileUnreachable(t *testing.T) {
	suite.Ordinary(t)
	r := coldRig(t)
	r.c.Cut.Set(func(_, _, path string) bool { return path == "/v1/peer/guest/state" })
	w := r.mustAsk(r.a, api.KindGuestMove, coldMove)
	w.tick = func(s command.Status) {
		if s.Where == command.Ended {
			w.cancel("operator uid 0")
		}
	}
	w.endsAs(notDone)
	assert.NotEmpty(t, w.c.Cancelled, "it waits until it is cancelled")
	r.hasGuest(r.a)
	assert.False(t, r.isDefined(r.b))
}

func TestColdMoveToOlderRelease(t *testing.T) {
	suite.Ordinary(t)
	r := coldRig(t)
	r.b.release.Set(firstRelease)
	_, err := r.ask(r.a, api.KindGuestMove, coldMove)
	require.ErrorContains(t, err, "virtlvm on kvm-b is too old")
	require.NoError(t, errors.Join(os.RemoveAll(r.a.dir+coldTPMDir), os.Remove(r.a.dir+coldNVRAM)))
	r.mustAsk(r.a, api.KindGuestMove, coldMove).endsAs(done)
	assert.True(t, r.isDefined(r.b))
	assert.False(t, r.isDefined(r.a))
}

func TestColdMovePlannedByOlderRelease(t *testing.T) {
	suite.Ordinary(t)
	r := coldRig(t)
	for _, want := range []command.Outcome{notDone, done} {
		w := r.mustAsk(r.a, api.KindGuestMove, coldMove)
		w.c.Plan = json.RawMessage(`{"migration":{"guest":"vm1","to":"kvm-b","uri":"qemu+ssh://kvm-b/system","persistent":true,
			"undefine_source":true,"offline":true,"uuid":"` + UUID(1) + `","from":"kvm-a","volumes":["vg_san/vm1"]}}`)
		if w.endsAs(want); want == notDone {
			r.hasGuest(r.a)
			r.extendVM1(r.a, "", "")
		}
	}
}

func TestColdStateRouteRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := coldRig(t)
	for request, want := range map[string]string{
		`{"uuid":"` + UUID(2) + `","command":"k-1"}`:                                        "is not defined",
		`{"uuid":"` + UUID(1) + `","command":"a/b"}`:                                        "not a command key",
		`{"uuid":"` + UUID(1) + `","command":"k-1","bundle":{"/srv/other":{"digest":"1"}}}`: "has no file",
		`{"uuid":"` + UUID(1) + `","command":"k-1","bundle":{"tpm":{"digest":"1"}}}`:        "cannot write",
	} {
		require.ErrorContains(t, r.b.Daemon().Peers().Call(ctx, "kvm-a", "/v1/peer/guest/state", json.RawMessage(request), &struct{}{}), want)
	}
	r.hasGuest(r.a)
}

func TestMigrationPrerequisites(t *testing.T) {
	suite.Ordinary(t)
	disk := func(device, children string) string {
		return "<disk type='file' device='" + device + "'>" + children + "<target dev='sdb'/></disk>"
	}
	r := coldRig(t)
	for path, content := range map[string][2]string{"/srv/copy": {"1", "1"}, "/srv/other": {"1", "2"}, "/secrets/same": {"1", "1"}, "/secrets/other": {"1", "2"}} {
		r.putFile(r.a, path, content[0])
		r.putFile(r.b, path, content[1])
	}
	r.putFile(r.a, "/srv/local", "1")
	r.putFile(r.a, "/etc/libvirt/storage/p.xml", "<pool type='dir'><name>p</name><target><path>/srv</path></target></pool>")
	for _, h := range r.c.Hosts {
		r.putFile(h, "/etc/libvirt/storage/q.xml", "<pool type='dir'><name>q</name><target><path>/"+h.Name+"</path></target></pool>")
	}
	r.volume("vg_two", "data", rigSize)
	unseen(t, r.c, "kvm-b", "vg_two")
	refused := func(want string) {
		t.Helper()
		if _, err := r.ask(r.a, api.KindGuestMove, coldMove); want == "" {
			assert.NoError(t, err)
		} else {
			assert.ErrorContains(t, err, want, want)
		}
	}
	cases := []struct{ firmware, device, want string }{
		{"", disk("disk", "<source file='/dev/vg_two/data'/>"), "disk sdb needs volume vg_two/data"},
		{"", disk("disk", "<source file='/srv/local'/>"), "/srv/local: no such file"},
		{"", disk("disk", "<source file='/srv/local' startupPolicy='optional'/>"), "/srv/local: no such file"},
		{"", disk("disk", "<source file='/srv/other'/>"), "a different file"},
		{"", disk("disk", "<source file='/dev/vg_san/vm1'/><backingStore type='file'><format type='raw'/><source file='/srv/other'/></backingStore>"), "/srv/other: a different file"},
		{"", disk("cdrom", "<source file='/srv/local'/>"), "/srv/local: no such file"},
		{"", disk("cdrom", "<source file='/srv/copy'/>"), ""},
		{"", disk("cdrom", "<source file='/srv/local' startupPolicy='optional'/>"), ""},
		{"", disk("disk", "<source file='/dev/vg_san/gone' startupPolicy='optional'/>"), ""},
		{"", disk("cdrom", "<source file='/srv/copy'/><encryption format='luks'><secret type='passphrase' uuid='none'/></encryption>"), "secret none: it is undefined"},
		{"", "<disk type='volume' device='cdrom'><source pool='p' volume='copy'/><target dev='sdb'/></disk>", "pool p: it is undefined"},
		{"", "<disk type='volume' device='cdrom'><source pool='q' volume='v'/><target dev='sdb'/></disk>", "pool q: it does not refer to /kvm-a"},
		{"<loader readonly='yes'>/srv/local</loader>", "", "the firmware needs path /srv/local"},
		{"<loader readonly='yes'>/srv/other</loader>", "", ""},
		{"", emulatedTPM("<encryption secret='other'/>"), "secret other: it has a different value"},
		{"", emulatedTPM("<encryption secret='same'/>"), ""},
		{"", "<tpm><backend type='passthrough'><device path='/dev/tpm0'/></backend></tpm>", "passthrough TPM"},
		{"", "<interface type='network'><source network='lan'/></interface>", "network lan"},
		{"", "<interface type='network'><source network='default'/></interface>", ""},
		{"", "<interface type='bridge'><source bridge='br7'/></interface>", "interface br7"},
	}
	r.extendVM1(r.a, "", disk("disk", "<source file='/srv/copy' fdgroup='g'/>"))
	refused("does not recognise <source fdgroup>")
	for _, live := range []bool{false, true} {
		if r.extendVM1(r.a, "", ""); live {
			r.startVM1() // only the definition has the needs
		}
		for _, kind := range []string{"snapshot", "checkpoint"} {
			r.putFile(r.a, "/var/lib/libvirt/qemu/"+kind+"/vm1/one.xml", "")
			refused("metadata of 1 " + kind)
			require.NoError(t, os.RemoveAll(r.a.dir+"/var/lib/libvirt/qemu/"+kind))
		}
		for _, tt := range cases {
			r.extendVM1(r.a, tt.firmware, tt.device)
			refused(tt.want)
		}
	}
	r.extendVM1(r.a, "", emulatedTPM(""))
	require.NoError(t, os.Remove(r.b.dir+"/usr/bin/swtpm"))
	refused("swtpm: it is not installed")
	assert.False(t, r.isDefined(r.b))
}

func TestLiveMoveOfPausedGuestCopiesNVRAM(t *testing.T) {
	suite.Ordinary(t)
	r := coldRig(t)
	r.startVM1()
	require.NoError(t, r.a.Virt.Suspend(ctx, "vm1"))
	r.step = func(fakevirt.Step) error {
		if hostFile(r.b, coldNVRAM) != "" {
			return errors.New("aborted")
		}
		return nil
	}
	r.mustAsk(r.a, api.KindGuestMove, coldMove).endsAs(notDone)
	r.hasGuest(r.a)
	assert.False(t, r.isDefined(r.b))

	r.step = nil
	r.putFile(r.b, coldNVRAM, "stale")
	assert.Contains(t, r.mustAsk(r.a, api.KindGuestMove, coldMove).endsAs(done), coldNVRAM+".replaced-")
	assert.Equal(t, "variables", hostFile(r.b, coldNVRAM))
	reason := r.mustAsk(r.b, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-a"}).endsAs(done)
	assert.Contains(t, reason, "libvirt deletes its current TPM state")
}

func TestColdMoveFollowsImageHeaders(t *testing.T) {
	suite.Ordinary(t)
	r := coldRig(t)
	define(t, r.a, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"})
	r.putFile(r.a, "/srv/base", "1")
	r.volume("vg_two", "base", rigSize)
	require.NoError(t, r.b.LVM.LockStop("vg_two"))
	for backing, want := range map[string]string{"/srv/base": "needs image /srv/base", "/dev/vg_two/base": "vgchange --lockstart vg_two"} {
		require.NoError(t, os.WriteFile(r.data("vg_san/vm1"), san.Qcow2Image(rigSize, backing, "raw"), 0o600))
		_, err := r.ask(r.a, api.KindGuestMove, coldMove)
		require.ErrorContains(t, err, want)
	}
}
