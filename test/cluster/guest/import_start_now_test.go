package guest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const (
	mailVolume = "vg_san/mail-sda"
	mailSize   = 1 << 20
	mailByte   = 5 // fills the source

	mailVMX = `displayName = "mail"
memSize = "64"
sata0.present = "TRUE"
sata0:0.present = "TRUE"
sata0:0.fileName = "mail.vmdk"
`
	flatDescriptor = "# Disk DescriptorFile\nversion=1\nCID=fffffffe\nparentCID=ffffffff\ncreateType=\"vmfs\"\n"
)

var mailData = strings.Repeat(string(rune(mailByte)), mailSize)

// vmwareGuest returns the arguments that start a guest from a flat disk, and that file.
func vmwareGuest(t *testing.T) (_ api.GuestImportArgs, flat string) {
	dir := t.TempDir()
	rig.WriteFiles(t, dir, map[string]string{
		"mail.vmx": mailVMX, "mail.vmdk": flatDescriptor + "RW 2048 VMFS \"mail-flat.vmdk\"\n", "mail-flat.vmdk": mailData,
	})
	return api.GuestImportArgs{Source: dir, VG: "vg_san", StartNow: true}, dir + "/mail-flat.vmdk"
}

// heldPulls keeps block pulls from ending while held is set.
type heldPulls struct {
	deps.Virt
	held *atomic.Bool
}

func (v heldPulls) BlockJob(ctx context.Context, uuid, target string) (rpc.BlockJob, error) {
	if v.held.Load() {
		return rpc.BlockJob{Found: true, Done: mailSize / 4, End: mailSize}, nil
	}
	return v.Virt.BlockJob(ctx, uuid, target)
}

// startedImport is the guest mail, which runs with automatic restart while its copy is held back.
type startedImport struct {
	*rig.BackupSim
	held        atomic.Bool
	flat        string
	modified    time.Time // of flat at the import
	host, other *cluster.Host
}

func withStartedImport(t *testing.T, test func(*testing.T, *startedImport)) {
	s := &startedImport{}
	s.held.Store(true)
	rig.WithBackupSim(t, func(t *testing.T, sim *rig.BackupSim) {
		args, flat := vmwareGuest(t)
		info, err := os.Stat(flat)
		require.NoError(t, err)
		s.BackupSim, s.flat, s.modified = sim, flat, info.ModTime()
		s.ShowToGuests(args.Source)
		args.HA = true
		outcome := s.Must(api.KindGuestImport, args).Outcome
		require.Contains(t, outcome, "keep the source unchanged")

		s.host, s.other = s.A, s.B
		if strings.Contains(outcome, "started on kvm-b") {
			s.host, s.other = s.B, s.A
		}
		s.Write(s.host.Name, "mail", "sda", rig.ClusterBytes, 9)
		time.Sleep(time.Minute)
		test(t, s)
	}, func(_ *cluster.Host, d *deps.Deps) { d.Virt = heldPulls{d.Virt, &s.held} })
}

func (s *startedImport) setModified(at time.Time) { require.NoError(s.T, os.Chtimes(s.flat, at, at)) }

func (s *startedImport) copyState(h *cluster.Host) api.DiskCopy {
	all, err := h.Node().Overview().Resources(ctx, "mail")
	require.NoError(s.T, err)
	require.NotNil(s.T, all[0].Drives[0].Copy)
	return *all[0].Drives[0].Copy
}

// stateOn returns "" unless the guest has a QEMU on a host.
func (s *startedImport) stateOn(h *cluster.Host) string {
	now, err := h.Node().Guests.Observe()
	require.NoError(s.T, err)
	for _, g := range now.ByUUID {
		return g.State
	}
	return ""
}

func problemsOf(h *cluster.Host) string { return fmt.Sprint(h.Engine().Reporter.Health.Problems()) }

func (s *startedImport) assertComplete(h *cluster.Host) {
	require.NotContains(s.T, s.Tags(mailVolume), model.TagRestoring, problemsOf(h))
	assert.Equal(s.T, api.DiskCopy{Kind: api.CopyOfImport, State: api.CopyComplete, Sources: []string{s.flat}}, s.copyState(h))
	assert.NotContains(s.T, s.DefinitionOf(h, "mail"), s.flat)
	content := s.FlatContent(mailVolume)
	assert.Equal(s.T, []byte{mailByte, 9, mailByte}, []byte{content[0], content[rig.ClusterBytes], content[mailSize-1]})
	assertSource(s.T, s.flat)
}

func assertSource(t *testing.T, flat string) {
	content, err := os.ReadFile(flat)
	require.NoError(t, err)
	assert.True(t, string(content) == mailData, "the source has changed")
}

func TestStartedImportSurvivesItsHost(t *testing.T) {
	suite.Ordinary(t)
	withStartedImport(t, func(t *testing.T, s *startedImport) {
		assert.Regexp(t, `seclabel model=.dac. relabel=.no.`, s.DefinitionOf(s.other, "mail"))
		shown := s.copyState(s.other)
		assert.Equal(t, []any{api.CopyRunning, int64(mailSize / 4), int64(mailSize)}, []any{shown.State, shown.Done, shown.Total})
		require.ErrorContains(t, s.Run(s.host.Name, "", "virsh", "migrate", "mail", s.other.Name), "being imported")
		for kind, args := range map[string]any{
			api.KindGuestMigrate:   api.MigrateArgs{Guest: "mail", To: s.other.Name},
			api.KindSnapshotCreate: api.GuestSnapshotArgs{Guest: "mail", Name: "one"},
			api.KindBackupCreate:   api.BackupCreateArgs{Guest: "mail", Dir: s.Dir},
		} {
			assert.Regexp(t, "import of guest mail is still copying|being imported", s.Submit(s.other.Name, kind, args).Error, kind)
		}

		s.Fail(s.host.Name)
		s.held.Store(false)
		time.Sleep(3 * time.Minute)
		s.assertComplete(s.other)
		s.RecoverHost(s.host)
		assert.NotContains(t, s.DefinitionOf(s.host, "mail"), s.flat)
	})
}

func TestStartedImportWaitsForItsSource(t *testing.T) {
	suite.Ordinary(t)
	withStartedImport(t, func(t *testing.T, s *startedImport) {
		require.NoError(t, os.Rename(s.flat, s.flat+".away"))
		time.Sleep(time.Minute)
		assert.Regexp(t, "import of guest mail .* still needs the source", problemsOf(s.host))
		assert.Equal(t, guestdisk.StateRunning, s.stateOn(s.host))

		s.Must(api.KindGuestStop, api.StopArgs{Guest: "mail", Force: true})
		require.ErrorContains(t, s.host.Virt.Start(ctx, "mail"), "still needs the source")
		require.NoError(t, os.Rename(s.flat+".away", s.flat))
		s.held.Store(false)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "mail", On: s.other.Name})
		time.Sleep(time.Minute)
		s.assertComplete(s.other)
	})
}

func TestChangedSourceHaltsTheGuest(t *testing.T) {
	suite.Ordinary(t)
	withStartedImport(t, func(t *testing.T, s *startedImport) {
		s.setModified(s.modified.Add(time.Second))
		time.Sleep(10 * time.Second)
		s.held.Store(false)
		assert.Equal(t, guestdisk.StatePaused, s.stateOn(s.host))
		s.setModified(s.modified) // as if the source were restored from a snapshot
		time.Sleep(time.Minute)

		assert.Contains(t, problemsOf(s.host), "guest mail cannot continue")
		assert.Equal(t, api.CopyChanged, s.copyState(s.other).State)
		assert.Contains(t, s.Submit(s.other.Name, api.KindGuestResume, api.PauseArgs{Guest: "mail"}).Error, "import it again")
		require.ErrorContains(t, s.host.Virt.Resume(ctx, "mail"), "import it again")
		assert.NotEmpty(t, s.Submit(s.other.Name, api.KindGuestMigrate, api.MigrateArgs{Guest: "mail", To: s.other.Name}).Error)

		s.Fail(s.host.Name)
		time.Sleep(3 * time.Minute)
		assert.Empty(t, s.stateOn(s.other), "the automatic restart")
		require.ErrorContains(t, s.other.Virt.Start(ctx, "mail"), "mixed data")
		assert.Contains(t, s.Submit(s.other.Name, api.KindVolumeFlatten, api.FlattenArgs{Volume: mailVolume}).Error, "mixed data")

		s.RecoverHost(s.host)
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "mail", Force: true})
		s.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: "mail"})
		assert.False(t, s.Exists(mailVolume))
		assertSource(t, s.flat)
	})
}

// The pull ends while no daemon watches the source.
func TestCopyFromAChangedSourceDoesNotComplete(t *testing.T) {
	suite.Ordinary(t)
	withStartedImport(t, func(t *testing.T, s *startedImport) {
		s.StopLoops[s.host]()
		s.host.StopDaemon()
		s.setModified(s.modified.Add(time.Second))
		require.NoError(t, s.CompletePull(s.host, "mail", "sda"))
		s.held.Store(false)
		s.Launch(s.host)
		time.Sleep(time.Minute)

		assert.Subset(t, s.Tags(mailVolume), []string{model.TagRestoring, model.TagSourceChanged})
		assert.Equal(t, guestdisk.StatePaused, s.stateOn(s.host))
	})
}

// A stopped guest has read nothing of a change, so it can continue once the source is as it was.
func TestStoppedImportNeedsItsOriginalSource(t *testing.T) {
	suite.Ordinary(t)
	withStartedImport(t, func(t *testing.T, s *startedImport) {
		s.Must(api.KindGuestStop, api.StopArgs{Guest: "mail", Force: true})
		time.Sleep(time.Minute)
		assert.Contains(t, problemsOf(s.host), "still depends on the source")

		s.setModified(s.modified.Add(time.Second))
		assert.Contains(t, s.Submit(s.host.Name, api.KindGuestStart, api.StartArgs{Guest: "mail"}).Error, "has been modified")
		require.ErrorContains(t, s.host.Virt.Start(ctx, "mail"), "has been modified or replaced; make the original available")
		time.Sleep(time.Minute)

		s.setModified(s.modified)
		s.Must(api.KindVolumeFlatten, api.FlattenArgs{Volume: mailVolume})
		s.assertComplete(s.host)
	})
}

func TestStartNowRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	r.SetMemory(r.A, 1024)
	for want, change := range map[string]func(dir string){
		"sparse or split VMDK image; omit --start-now": func(dir string) {
			rig.QEMUTool(t, "qemu-img", "create", "-f", "vmdk", dir+"/mail.vmdk", "1M")
		},
		"sparse or split": func(dir string) {
			extents := "RW 1024 FLAT \"mail-flat.vmdk\" 1024\n"
			rig.WriteFiles(t, dir, map[string]string{"mail.vmdk": flatDescriptor + extents})
		},
		"still running": func(dir string) { rig.WriteFiles(t, dir, map[string]string{".lck-0100": ""}) },
	} {
		args, _ := vmwareGuest(t)
		change(args.Source)
		_, _, err := planImport(r, args, true)
		assert.ErrorContains(t, err, want)
	}

	archive := packOVA(t, intact)
	archive.StartNow = true
	_, _, err := planImport(r, archive, true)
	require.ErrorContains(t, err, "omit --start-now")

	args, _ := vmwareGuest(t)
	_, _, err = planImport(r, args, false)
	require.ErrorContains(t, err, "only root may specify --start-now")
	r.B.Release.Set(cluster.PreviousRelease)
	_, _, err = planImport(r, args, true)
	require.NoError(t, err)
	r.B.Release.Set(cluster.RefusedRelease)
	_, _, err = planImport(r, args, true)
	require.ErrorContains(t, err, "kvm-b runs virtlvm 0.5.0")
}

// A block pull also writes the holes near any data, and the guest would pause if its volume could not grow for them.
func TestStartNowReservesWhatThePullWrites(t *testing.T) {
	suite.Ordinary(t)
	const size, spacing = 128 << 20, 512 << 10
	args, flat := vmwareGuest(t)
	rig.WriteFiles(t, args.Source, map[string]string{"mail.vmdk": flatDescriptor + "RW 262144 VMFS \"mail-flat.vmdk\"\n"})
	file, err := os.Create(flat)
	require.NoError(t, err)
	require.NoError(t, file.Truncate(size))
	for offset := int64(0); offset < size; offset += spacing {
		_, err := file.WriteAt([]byte{mailByte}, offset)
		require.NoError(t, err)
	}
	require.NoError(t, file.Close())

	r := newImportRig(t)
	r.SetMemory(r.A, 1024)
	r.ShowToGuests(args.Source)
	_, work, err := planImport(r, args, true)
	require.NoError(t, err)
	var plan struct{ Disks []struct{ Need int64 } }
	require.NoError(t, json.Unmarshal(work.Command.Plan, &plan))
	require.Len(t, plan.Disks, 1)
	assert.Greater(t, plan.Disks[0].Need, int64(size))
}

// A crash leaves nothing, or a guest whose copy can be completed.
func TestStartedImportCrashes(t *testing.T) {
	suite.Sweep(t)
	args, flat := vmwareGuest(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		r.Images = &rig.RealImages{Rig: r}
		r.SetMemory(r.A, 1024)
		r.ShowToGuests(args.Source)
		r.NoSteps()
	}, func(t *testing.T, r *rig.Rig) {
		_, work, err := planImport(r, args, true)
		require.NoError(t, err)
		v := work.End()
		defer func(hit string) { r.Kill.Hit = hit }(r.Kill.Hit)
		r.Kill.ArmAgain(0, false)
		if r.Exists(mailVolume) {
			require.Contains(t, v.Reason, "the guest remains")
			r.Completes(api.KindVolumeFlatten, api.FlattenArgs{Volume: mailVolume})
			assert.NotContains(t, r.Tags(mailVolume), model.TagRestoring)
			rig.QEMUTool(t, "qemu-img", "compare", flat, r.Data(mailVolume))
		}
		assertSource(t, flat)
	})
}
