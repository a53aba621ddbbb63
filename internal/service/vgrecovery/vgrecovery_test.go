package vgrecovery

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/vgmeta"
)

func TestChoiceAndFreshness(t *testing.T) {
	for name, c := range map[string]struct {
		prepare                  func(*world)
		chosen, freshness, doubt string
	}{
		"the highest seqno": {func(w *world) { w.b.backup(state{seqno: 12}); w.c.backup(state{seqno: 11}) }, "kvm-b 12", api.CopyCurrent, ""},
		"archives before the backup": {func(w *world) {
			w.b.archive(state{seqno: 11})
			w.b.archive(state{seqno: 30, written: 5}) // from before an earlier restore
			w.b.backup(state{seqno: 12})
		}, "kvm-b 12", api.CopyCurrent, ""},
		"a command that has ended before its backup": {
			func(w *world) { w.b.archive(state{seqno: 12}) }, "kvm-b 12", api.CopyUncertain, "precedes 'lvextend'",
		},
		"another host has seen the result of that command": {
			func(w *world) { w.b.archive(state{seqno: 12}); w.c.backup(state{seqno: 13}) }, "kvm-c 13", api.CopyCurrent, "",
		},
		"a host is down": {
			func(w *world) { w.c.down = errors.New("no route") }, "kvm-a 10", api.CopyUncertain, "kvm-c may have a newer copy",
		},
		"backups are off": {func(w *world) { w.b.backupsOff = true }, "kvm-a 10", api.CopyUncertain, "kvm-b keeps no backup"},
		"a truncated backup": {
			func(w *world) { w.b.write("/lvm/backups/vg", state{seqno: 12}.text()[:400]) }, "kvm-a 10", api.CopyUncertain, "is truncated",
		},
		"a user without a copy": {func(w *world) {
			require.NoError(w, os.Remove(w.b.root+"/lvm/backups/vg"))
			w.b.activate("lvmlock", leasesLV, dataStart, 8*mib)
		}, "kvm-a 10", api.CopyUncertain, "kvm-b uses the volume group"},
		"a host has missed a restore": {
			func(w *world) { w.b.backup(state{seqno: 30}); w.a.backup(state{seqno: 10, written: 500}) },
			"kvm-b 30", api.CopyUncertain, "written later with the lower seqno 10",
		},
		"an older remnant": {func(w *world) { w.a.remnant = &state{seqno: 9} }, "kvm-a 10", api.CopyCurrent, ""},
		"a newer remnant":  {func(w *world) { w.a.remnant = &state{seqno: 11} }, "kvm-a 11", api.CopyUncertain, "newer than all backups"},
		"an intact LUN outweighs a silent host": {func(w *world) {
			w.a.sees("/dev/sdc", secondPV, vgUUID)
			w.a.committed = state{seqno: 11, second: true}
			w.c.down = errors.New("no route")
		}, "kvm-a 11", api.CopyCurrent, ""},
		"a table that matches":    {func(w *world) { w.b.activate("disk", diskLV, diskStart, 10*mib) }, "kvm-a 10", api.CopyCurrent, ""},
		"a table that has lagged": {func(w *world) { w.b.activate("disk", diskLV, diskStart, 9*mib) }, "kvm-a 10", api.CopyCurrent, ""},
		"a larger table": {
			func(w *world) { w.b.activate("disk", diskLV, diskStart, 11*mib) }, "kvm-a 10", api.CopyOutdated, "has 11.00 MiB on kvm-b",
		},
		"a moved volume": {
			func(w *world) { w.b.activate("disk", diskLV, diskStart+mib, 10*mib) }, "kvm-a 10", api.CopyOutdated, "other extents",
		},
		"a volume with a reused name": {
			func(w *world) { w.b.activate("disk", otherUUID, diskStart, 10*mib) }, "kvm-a 10", api.CopyOutdated, "not in the copy",
		},
		"a newer file": {func(w *world) { w.request.Copy = state{seqno: 11}.text() }, "kvm-a 11", api.CopyCurrent, ""},
		"an older file": {
			func(w *world) { w.request.Copy = state{seqno: 9}.text() }, "kvm-a 9", api.CopyOutdated, "has the later seqno 10",
		},
		"a file selects one of two VGs": {func(w *world) {
			w.c.backup(state{seqno: 50, uuid: otherUUID})
			w.request.Copy = state{seqno: 10}.text()
		}, "kvm-a 10", api.CopyCurrent, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			c.prepare(w)
			r := w.recover()
			assert.Equal(t, c.chosen, chosen(r))
			require.Equal(t, c.freshness, r.Freshness, "%s %s", r.Problem, r.Doubts)
			assert.Contains(t, strings.Join(r.Doubts, "\n"), c.doubt)
			assert.Equal(t, c.freshness == api.CopyCurrent, len(r.Steps) > 0, r.Problem)

			saved, err := os.ReadFile(r.File)
			require.NoError(t, err)
			m, err := vgmeta.Parse(string(saved))
			require.NoError(t, err)
			assert.EqualValues(t, m.Seqno*mib, m.LVs[1].Size)
			assert.Contains(t, r.Copies, api.MetadataCopy{
				Host: strings.Fields(c.chosen)[0], Source: sourceOfChosen(r), UUID: vgUUID, Seqno: m.Seqno, Written: m.Written, Chosen: true,
			})

			w.request.AcceptOutdated = true
			assert.NotEmpty(t, w.recover().Steps)
		})
	}
}

func sourceOfChosen(r api.VGRecovery) (source string) {
	for _, c := range r.Copies {
		if c.Chosen {
			source += c.Source
		}
	}
	return source
}

func TestRefusals(t *testing.T) {
	name := func(w *world, device string) { w.request.Devices = map[string]string{firstPV: device} }
	wipeLeases := func(w *world) { w.a.put("sdb", dataStart+diskLease, make([]byte, 512)) }
	for problem, prepare := range map[string]func(*world){
		"no copy of a volume group typo":   func(w *world) { w.request.VG = "typo" },
		"belong to different volume group": func(w *world) { w.c.backup(state{seqno: 50, uuid: otherUUID}) },
		"is intact on kvm-b":               func(w *world) { w.b.sees("/dev/sdx", firstPV, vgUUID); name(w, "/dev/sdc") },
		"holds something else (gpt, PMBR)": func(w *world) { w.a.signatures = "gpt\ngpt\nPMBR\n"; w.request.Overwritten = mib },
		"begins with data":                 func(w *world) { w.a.put("sdb", 0, []byte("QFI\xfb")) },
		"add --device " + firstPV + "=":    wipeLeases,
		"was on /dev/sdb, not on /dev/sdc": func(w *world) { name(w, "/dev/sdc") },
		"at least 72.00 MiB of zeros":      func(w *world) { wipeLeases(w); name(w, "/dev/sdc") },
		"is not a LUN":                     func(w *world) { name(w, "/dev/sdz") },
		"has no physical volume":           func(w *world) { w.request.Devices = map[string]string{secondPV: "/dev/sdc"} },
		"cannot tell which device": func(w *world) { // a clone
			w.a.put("sdc", dataStart+diskLease, record(0x06152010, diskLV))
		},
		"now belongs to volume group other": func(w *world) {
			w.a.labels = []vgmeta.Label{{Device: "/dev/sdb", PV: secondPV, VG: "other", VGUUID: otherUUID}}
		},
		"another volume group is now named vg": func(w *world) {
			w.a.sees("/dev/sdb", secondPV, otherUUID)
			w.request.Copy = state{seqno: 10}.text()
		},
		"kvm-b has active volumes of another": func(w *world) {
			w.a.sees("/dev/sdb", secondPV, otherUUID)
			w.b.activate("disk", diskLV, diskStart, 10*mib)
		},
		"omit --file": func(w *world) {
			w.a.sees("/dev/sdc", secondPV, vgUUID)
			w.a.committed = state{seqno: 11, second: true}
			w.request.Copy = state{seqno: 10, second: true}.text()
		},
	} {
		t.Run(problem, func(t *testing.T) {
			w := newWorld(t)
			w.request.AcceptOutdated = true
			prepare(w)
			r := w.recover()
			assert.Contains(t, r.Problem, problem)
			assert.False(t, r.Intact)
		})
	}
}

func TestInvalidRequests(t *testing.T) {
	w := newWorld(t)
	for _, q := range []api.VGRecoveryRequest{
		{}, {VG: "../vg"}, {VG: "vg", Overwritten: -1}, {VG: "vg", Copy: "hello"}, {VG: "other", Copy: state{seqno: 1}.text()},
	} {
		_, err := w.service(w.a).Recover(t.Context(), q)
		assert.Equal(t, api.KindBadRequest, api.KindOf(err), "%+v", q)
	}
}

func TestHealthyVGGetsNoSteps(t *testing.T) {
	w := newWorld(t)
	w.a.sees("/dev/sdb", firstPV, vgUUID)
	w.a.committed = state{seqno: 11}
	w.a.put("sdb", dataStart+diskLease, record(0x06152010, "#unused")) // the volume is being deleted
	w.b.backup(state{seqno: 30, second: true})
	w.c.backup(state{seqno: 50, uuid: otherUUID})
	w.request = api.VGRecoveryRequest{VG: "vg", Copy: state{seqno: 40}.text(), AcceptOutdated: true, Overwritten: lunSize}
	r := w.recover()
	assert.True(t, r.Intact, r.Problem)
	assert.Empty(t, r.Steps)
	assert.NoDirExists(t, w.a.root+"/saved")
}

const (
	all    = "kvm-a,kvm-b,kvm-c: "
	repair = "kvm-a: ! pvs --nolocking --shared --foreign --noheadings --nameprefixes -o vg_uuid --devicesfile '' /dev/sdb " +
		`2>/dev/null | grep "UUID='[^']"` + "\n" +
		"kvm-a: pvck --repair --yes --lockopt skipgl --file FILE --settings pv_uuid=" + firstPV + " --devicesfile '' /dev/sdb\n"
)

func TestRepairInPlace(t *testing.T) {
	w := newWorld(t)
	w.a.put("sdc", dataStart+diskLease, record(0x06152010, diskLV)) // the table tells the LUN from its clone
	w.a.activate("disk", diskLV, diskStart, 10*mib)
	r := w.recover()
	assert.Equal(t, []api.DamagedLUN{{PV: firstPV, Device: "/dev/sdb", Overwritten: 4 * mib}}, r.LUNs)
	assert.Equal(t, api.LeasesIntact, r.Leases)
	assert.Equal(t, repair+all+"vgchange --lockstart vg\nkvm-a: virtlvm check", script(r))

	w.b.backup(state{seqno: 10, missing: true})
	w.a.backup(state{seqno: 9})
	assert.Contains(t, script(w.recover()), "lockstart vg\nkvm-a: vgextend --restoremissing vg /dev/sdb\n")
}

func TestNewLeasesFollowTheLastWriter(t *testing.T) {
	w := newWorld(t)
	w.a.put("sdb", 0, make([]byte, dataStart+mib))
	w.b.activate("lvmlock", leasesLV, dataStart, 8*mib)
	w.b.activate("disk", diskLV, diskStart, 10*mib)
	r := w.recover()
	assert.Equal(t, api.LeasesLost, r.Leases)
	assert.Regexp(t, `^kvm-b: virsh shutdown --domain "Ann's vm"\nkvm-a: When they have stopped[^\n]*$`, script(r))

	w.b.opens = strings.Split(w.b.opens, "\n")[0]
	w.c.down = errors.New("no route")
	w.request.AcceptOutdated = true
	assert.Regexp(t, `(?s)^kvm-c: Power off.*kvm-a,kvm-b: systemctl stop.*dmsetup remove.*--drop.*dmsetup remove.*pvck --repair`+
		`.*--locktype none.*--locktype sanlock.*--gl-enable vg\nkvm-a,kvm-b: vgchange --lockstart vg\nkvm-a,kvm-b: systemctl start`,
		script(w.recover()))

	w.b.lockspaces = []lease.Lockspace{{VG: "vg_two", GlobalLock: true}}
	assert.Contains(t, script(w.recover()), "--gl-disable vg\n")
}

func TestHostThatKnowsNoOtherCannotVouchForItsCopy(t *testing.T) {
	w := newWorld(t)
	w.others = nil
	w.a.put("sdb", 0, make([]byte, dataStart+mib))
	r := w.recover()
	assert.Equal(t, api.CopyUncertain, r.Freshness)
	assert.Empty(t, r.Steps)

	w.request.AcceptOutdated = true
	assert.Regexp(t, `^kvm-a: Make sure that any other host .* is powered off`, script(w.recover()))
}

func TestOnlyLeasesAreLost(t *testing.T) {
	w := newWorld(t)
	w.a.sees("/dev/sdb", firstPV, vgUUID)
	w.a.committed = state{seqno: 10}
	w.a.put("sdb", dataStart, make([]byte, mib))
	steps := script(w.recover())
	assert.Contains(t, steps, "--locktype sanlock")
	assert.NotContains(t, steps, "pvck")
}

func TestOutdatedCopyIsNotRestoredUnderAGuest(t *testing.T) {
	w := newWorld(t)
	w.b.activate("disk", diskLV, diskStart, 11*mib)
	w.request.AcceptOutdated = true
	steps := script(w.recover())
	assert.Contains(t, steps, "virsh shutdown")
	assert.NotContains(t, steps, "pvck")
}

func TestVolumesInTheOverwrittenRange(t *testing.T) {
	w := newWorld(t)
	w.a.put("sdb", 0, []byte("noise"))
	for size, want := range map[int64][]string{diskStart: nil, diskStart + 1: {"disk"}} {
		w.request.Overwritten = size
		r := w.recover()
		require.Len(t, r.LUNs, 1, r.Problem)
		assert.Equal(t, want, r.LUNs[0].Volumes)
		assert.Equal(t, api.LeasesLost, r.Leases)
	}
}
