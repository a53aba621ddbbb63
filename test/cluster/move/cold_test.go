package move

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

var coldMove = api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b"}

func TestColdMoveAndBack(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	assert.Contains(t, plannedVolumes(r, r.A, api.KindGuestMove, coldMove), api.PlannedVolume{
		Volume: rig.ColdTPMDir, Guest: "vm1", Disk: "tpm", Tier: api.TierFull, To: "kvm-b", Bytes: 4, Reason: "this state is copied and verified",
	})
	w := r.MustAsk(r.A, api.KindGuestMove, coldMove)
	assert.Equal(t, "guest vm1 is defined on kvm-b, and no longer on kvm-a; its nvram and tpm state was copied and verified",
		w.EndsAs(command.Done))
	assert.NotContains(t, string(w.Command.Plan), "archive")
	r.HasGuest(r.B)
	assert.NoDirExists(t, r.A.Dir+rig.ColdTPMDir)
	assert.NoFileExists(t, r.A.Dir+rig.ColdNVRAM)

	r.PutFile(r.A, rig.ColdTPM, "other")
	reason := r.MustAsk(r.B, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-a", Offline: true}).EndsAs(command.Done)
	r.HasGuest(r.A)
	r.HasGuest(r.B)
	assert.Contains(t, reason, rig.ColdTPMDir+".replaced-kvm-b-8.1")
	assert.Equal(t, "other", cluster.HostFile(r.A, rig.ColdTPMDir+".replaced-kvm-b-8.1/tpm2/tpm2-00.permall"))
}

func TestColdMoveRefusesOutdatedState(t *testing.T) {
	suite.Ordinary(t)
	const nvram = "/var/lib/libvirt/qemu/nvram/vm1_VARS.fd"
	r := rig.New(t)
	r.RunOnce(r.B)
	r.PutFile(r.A, nvram, "older")
	r.PutFile(r.B, nvram, "newer")
	r.Rejects(api.KindGuestMove, coldMove, "its newest NVRAM and TPM state is on kvm-b")
}

func TestColdMoveLocations(t *testing.T) {
	suite.Ordinary(t)
	for path, device := range map[string]string{
		rig.ColdTPMDir + "/tpm1.2/tpm-00.permall": "<tpm><backend type='emulator' version='1.2'/></tpm>",
		"/srv/tpm/file":                           rig.EmulatedTPM("<source type='file' path='/srv/tpm/file'/>"),
		"/srv/tpm/tpm2-00.permall":                rig.EmulatedTPM("<source type='dir' path='/srv/tpm/'/>"),
		"/srv/pstore":                             "<pstore backend='acpi-erst'><path>/srv/pstore</path></pstore>",
		"/var/lib/libvirt/qemu/nvram/vm1_VARS.fd": "",
	} {
		r := rig.NewWithGuestState(t)
		r.ExtendVM1(r.A, "", device)
		r.PutFile(r.A, path, "content")
		r.MustAsk(r.A, api.KindGuestMove, coldMove).EndsAs(command.Done)
		assert.Equal(t, "content", cluster.HostFile(r.B, path), path)
		assert.NoFileExists(t, r.A.Dir+path)
	}
}

func TestColdMoveLeavesSharedState(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	r.AddVolume("vg_san", "vars", rig.Size)
	r.ExtendVM1(r.A, "<nvram type='block'><source dev='/dev/vg_san/vars'/></nvram>", rig.EmulatedTPM(""))
	require.NoError(t, os.MkdirAll(r.B.Dir+"/var/lib/libvirt", 0o700))
	require.NoError(t, os.Symlink(r.A.Dir+"/var/lib/libvirt/swtpm", r.B.Dir+"/var/lib/libvirt/swtpm"))
	assert.NotContains(t, r.MustAsk(r.A, api.KindGuestMove, coldMove).EndsAs(command.Done), "copied")
	assert.Equal(t, "seed", cluster.HostFile(r.B, rig.ColdTPM))
	assert.False(t, r.IsDefined(r.A))
}

func TestColdMoveCrashes(t *testing.T) {
	suite.Sweep(t)
	for _, cancelled := range []bool{false, true} {
		rig.EachCrash(t, rig.WithGuestState, func(t *testing.T, r *rig.Rig) {
			w := r.MustAsk(r.A, api.KindGuestMove, coldMove)
			w.Restart = func() {
				if r.IsDefined(r.A) {
					r.HasGuest(r.A)
				} else {
					r.HasGuest(r.B)
				}
				if r.A.StartDaemon(); cancelled {
					w.Cancel("operator uid 0")
				}
			}
			has, lacks := r.B, r.A
			if v := w.End(); v.Outcome != command.Done {
				require.Equal(t, "start job", r.Kill.Hit, v.Reason)
				has, lacks = r.A, r.B
			}
			r.HasGuest(has)
			assert.False(t, r.IsDefined(lacks))
			require.NoError(t, has.Virt.Start(ctx, "vm1"))
		})
	}
}

// Each event happens while the source's daemon is down, just before or after the state was first sent.
func TestColdMoveInterrupted(t *testing.T) {
	suite.Ordinary(t)
	startOnB := func(r *rig.Rig) {
		require.NoError(r.T, r.B.Virt.Start(ctx, "vm1"))
		r.PutFile(r.B, rig.ColdTPM, "newer")
	}
	for name, tt := range map[string]struct {
		sent     bool
		event    func(*rig.Rig)
		onA, onB string // TPM state; "": the guest is not defined there
	}{
		"runs on the source":         {true, (*rig.Rig).StartVM1, "seed", ""},
		"ran on the source":          {true, func(r *rig.Rig) { r.PutFile(r.A, rig.ColdTPM, "newer") }, "", "newer"},
		"redefined":                  {false, func(r *rig.Rig) { r.ExtendVM1(r.A, "", rig.EmulatedTPM("")) }, "seed", ""},
		"runs there with its state":  {true, startOnB, "", "newer"},
		"runs there without a state": {false, startOnB, "seed", "newer"},
		"cannot be written":          {false, func(r *rig.Rig) { r.PutFile(r.B, "/var/lib/libvirt/swtpm", "") }, "seed", ""},
		"undefined there":            {true, func(r *rig.Rig) { require.NoError(r.T, r.B.Virt.UndefineStopped(ctx, "vm1")) }, "seed", ""},
		"runs before the undefine":   {true, func(r *rig.Rig) { r.BeforeUndefine = sync.OnceFunc(r.StartVM1) }, "seed", ""},
		"ran before the undefine": {true, func(r *rig.Rig) {
			r.BeforeUndefine = func() { r.PutFile(r.A, rig.ColdTPM, "newer") }
		}, "", "newer"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.NewWithGuestState(t)
			w := r.MustAsk(r.A, api.KindGuestMove, coldMove)
			r.Kill.Arm(0, "/v1/peer/guest/state", tt.sent)
			w.Restart = func() { r.A.StartDaemon(); tt.event(r) }
			v := w.End()
			assert.Equal(t, tt.onA == "", v.Outcome == command.Done, v.Reason)
			for h, want := range map[*cluster.Host]string{r.A: tt.onA, r.B: tt.onB} {
				if assert.Equal(t, want != "", r.IsDefined(h), h.Name) && want != "" {
					assert.Equal(t, want, cluster.HostFile(h, rig.ColdTPM), h.Name)
				}
			}
		})
	}
}

func TestColdMoveCancelledWhileUnreachable(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	r.Cluster.Cut.Set(func(_, _, path string) bool { return path == "/v1/peer/guest/state" })
	w := r.MustAsk(r.A, api.KindGuestMove, coldMove)
	w.Tick = func(s command.Status) {
		if s.State == command.Ended {
			w.Cancel("operator uid 0")
		}
	}
	w.EndsAs(command.NotDone)
	assert.NotEmpty(t, w.Command.Cancelled, "it waits until it is cancelled")
	r.HasGuest(r.A)
	assert.False(t, r.IsDefined(r.B))
}

func TestColdMovePlannedByOlderRelease(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	for _, want := range []command.Outcome{command.NotDone, command.Done} {
		w := r.MustAsk(r.A, api.KindGuestMove, coldMove)
		w.Command.Plan = json.RawMessage(`{"migration":{"guest":"vm1","to":"kvm-b","uri":"qemu+ssh://kvm-b/system","persistent":true,
			"undefine_source":true,"offline":true,"uuid":"` + cluster.UUID(1) + `","from":"kvm-a","volumes":["vg_san/vm1"]}}`)
		if w.EndsAs(want); want == command.NotDone {
			r.HasGuest(r.A)
			r.ExtendVM1(r.A, "", "")
		}
	}
}

func TestColdStateRouteRefuses(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	for request, want := range map[string]string{
		`{"uuid":"` + cluster.UUID(2) + `","command":"k-1"}`:                                        "is not defined",
		`{"uuid":"` + cluster.UUID(1) + `","command":"a/b"}`:                                        "not a command key",
		`{"uuid":"` + cluster.UUID(1) + `","command":"k-1","bundle":{"/srv/other":{"digest":"1"}}}`: "has no file",
		`{"uuid":"` + cluster.UUID(1) + `","command":"k-1","bundle":{"tpm":{"digest":"1"}}}`:        "cannot write",
	} {
		require.ErrorContains(t, r.B.Daemon().Peers().Call(ctx, "kvm-a", "/v1/peer/guest/state", json.RawMessage(request), &struct{}{}), want)
	}
	r.HasGuest(r.A)
}

func TestMigrationPrerequisites(t *testing.T) {
	suite.Ordinary(t)
	disk := func(device, children string) string {
		return "<disk type='file' device='" + device + "'>" + children + "<target dev='sdb'/></disk>"
	}
	r := rig.NewWithGuestState(t)
	for path, content := range map[string][2]string{
		"/srv/copy": {"1", "1"}, "/srv/other": {"1", "2"}, "/secrets/same": {"1", "1"}, "/secrets/other": {"1", "2"},
	} {
		r.PutFile(r.A, path, content[0])
		r.PutFile(r.B, path, content[1])
	}
	r.PutFile(r.A, "/srv/local", "1")
	r.PutFile(r.A, "/etc/libvirt/storage/p.xml", "<pool type='dir'><name>p</name><target><path>/srv</path></target></pool>")
	for _, h := range r.Cluster.Hosts {
		r.PutFile(h, "/etc/libvirt/storage/q.xml", "<pool type='dir'><name>q</name><target><path>/"+h.Name+"</path></target></pool>")
	}
	r.AddVolume("vg_two", "data", rig.Size)
	rig.Unseen(t, r.Cluster, "kvm-b", "vg_two")
	refused := func(want string) {
		t.Helper()
		if _, err := r.Ask(r.A, api.KindGuestMove, coldMove); want == "" {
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
		{
			"",
			disk("disk", "<source file='/dev/vg_san/vm1'/><backingStore type='file'><format type='raw'/><source file='/srv/other'/></backingStore>"),
			"/srv/other: a different file",
		},
		{"", disk("cdrom", "<source file='/srv/local'/>"), "/srv/local: no such file"},
		{"", disk("cdrom", "<source file='/srv/copy'/>"), ""},
		{"", disk("cdrom", "<source file='/srv/local' startupPolicy='optional'/>"), ""},
		{"", disk("disk", "<source file='/dev/vg_san/gone' startupPolicy='optional'/>"), ""},
		{
			"", disk("cdrom", "<source file='/srv/copy'/><encryption format='luks'><secret type='passphrase' uuid='none'/></encryption>"),
			"secret none: it is undefined",
		},
		{"", "<disk type='volume' device='cdrom'><source pool='p' volume='copy'/><target dev='sdb'/></disk>", "pool p: it is undefined"},
		{"", "<disk type='volume' device='cdrom'><source pool='q' volume='v'/><target dev='sdb'/></disk>", "pool q: it does not refer to /kvm-a"},
		{"<loader readonly='yes'>/srv/local</loader>", "", "the firmware needs path /srv/local"},
		{"<loader readonly='yes'>/srv/other</loader>", "", ""},
		{"", rig.EmulatedTPM("<encryption secret='other'/>"), "secret other: it has a different value"},
		{"", rig.EmulatedTPM("<encryption secret='same'/>"), ""},
		{"", "<tpm><backend type='passthrough'><device path='/dev/tpm0'/></backend></tpm>", "passthrough TPM"},
		{"", "<interface type='network'><source network='lan'/></interface>", "network lan"},
		{"", "<interface type='network'><source network='default'/></interface>", ""},
		{"", "<interface type='bridge'><source bridge='br7'/></interface>", "interface br7"},
	}
	r.ExtendVM1(r.A, "", disk("disk", "<source file='/srv/copy' fdgroup='g'/>"))
	refused("does not recognise <source fdgroup>")
	for _, live := range []bool{false, true} {
		if r.ExtendVM1(r.A, "", ""); live {
			r.StartVM1() // only the definition has the needs
		}
		for _, kind := range []string{"snapshot", "checkpoint"} {
			r.PutFile(r.A, "/var/lib/libvirt/qemu/"+kind+"/vm1/one.xml", "")
			refused("metadata of 1 " + kind)
			require.NoError(t, os.RemoveAll(r.A.Dir+"/var/lib/libvirt/qemu/"+kind))
		}
		for _, tt := range cases {
			r.ExtendVM1(r.A, tt.firmware, tt.device)
			refused(tt.want)
		}
	}
	r.ExtendVM1(r.A, "", rig.EmulatedTPM(""))
	require.NoError(t, os.Remove(r.B.Dir+"/usr/bin/swtpm"))
	refused("swtpm: it is not installed")
	assert.False(t, r.IsDefined(r.B))
}

func TestLiveMoveOfPausedGuestCopiesNVRAM(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	r.StartVM1()
	require.NoError(t, r.A.Virt.Suspend(ctx, "vm1"))
	r.Step = func(fakevirt.Step) error {
		if cluster.HostFile(r.B, rig.ColdNVRAM) != "" {
			return errors.New("aborted")
		}
		return nil
	}
	r.MustAsk(r.A, api.KindGuestMove, coldMove).EndsAs(command.NotDone)
	r.HasGuest(r.A)
	assert.False(t, r.IsDefined(r.B))

	r.Step = nil
	r.PutFile(r.B, rig.ColdNVRAM, "stale")
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestMove, coldMove).EndsAs(command.Done), rig.ColdNVRAM+".replaced-")
	assert.Equal(t, "variables", cluster.HostFile(r.B, rig.ColdNVRAM))
	reason := r.MustAsk(r.B, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-a"}).EndsAs(command.Done)
	assert.NotContains(t, reason, "libvirt deletes its current TPM state")
}

func TestColdMoveFollowsImageHeaders(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewWithGuestState(t)
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "vm1", Format: "qcow2"})
	r.PutFile(r.A, "/srv/base", "1")
	r.AddVolume("vg_two", "base", rig.Size)
	require.NoError(t, r.B.LVM.LockStop("vg_two"))
	for backing, want := range map[string]string{"/srv/base": "needs image /srv/base", "/dev/vg_two/base": "vgchange --lockstart vg_two"} {
		require.NoError(t, os.WriteFile(r.Data("vg_san/vm1"), san.Qcow2Image(rig.Size, backing, "raw"), 0o600))
		_, err := r.Ask(r.A, api.KindGuestMove, coldMove)
		require.ErrorContains(t, err, want)
	}
}
