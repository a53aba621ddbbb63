package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var yearDays = flag.Int("year.days", 0, "days that TestAYearWithoutScripts simulates; by default 365, or 8 with -sweeps.sample")

const (
	yearTemplate  = "vg_san/debian"
	yearImageSize = 1 << 20
	// patchLifetime ends on the day on which a host may fail.
	patchLifetime = 60 * time.Hour
)

// year is a site whose administrator removes no snapshot, backup or image by hand.
type year struct {
	*rig.BackupSim
	remote      string
	keepDeleted time.Duration
	here, there *cluster.Host // all guests run here
	guests      []*yearGuest  // including the deleted ones
	boots       atomic.Int64
}

// yearGuest is what the site must have of one guest.
type yearGuest struct {
	name, uuid string
	image      string            // "vg/lv" of its template
	disk       []byte            // its present content
	nights     map[string][]byte // its content in the backup of each date
	patched    time.Time
	deleted    time.Time
}

func TestAYearWithoutScripts(t *testing.T) {
	suite.Sweep(t)
	days := cmp.Or(*yearDays, 365)
	if suite.Sampled() {
		days = cmp.Or(*yearDays, 8)
	}
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		y := &year{BackupSim: s, remote: t.TempDir(), keepDeleted: time.Duration(max(1, days/8)) * oneDay, here: s.A, there: s.B}
		y.setUp()
		for day := 0; day < days || len(s.Live()) < 2; day++ {
			s.SetClock(time.Date(2027, 1, 1+day, 12, 0, 0, 0, time.UTC))
			y.administer()
			y.work(day)
			y.checkDay()
		}
		assert.GreaterOrEqual(t, y.boots.Load(), int64(days/7), "the off-site copies are tested each week")
		y.checkExpired()
		y.checkNoAlarm()
		y.checkPrune()
		y.checkRestores()
	})
}

// setUp creates db, which keeps the first image for good, and the first of the guests that last a month.
func (y *year) setUp() {
	y.SetClock(time.Date(2026, 12, 31, 12, 0, 0, 0, time.UTC))
	y.Boots = func(context.Context, string) bool {
		y.boots.Add(1)
		return true
	}
	y.createOnNewImage("db")
	y.createOnNewImage("web-2026-12")
	y.SetPolicy(api.BackupPolicySetArgs{
		Daily: new(2), Weekly: new(2), Monthly: new(3), KeepDeleted: new(int64(y.keepDeleted / time.Second)),
		CopyTo: &y.remote, TestRemote: "weekly",
	})
}

func (y *year) living() []*yearGuest {
	return slices.DeleteFunc(slices.Clone(y.guests), func(g *yearGuest) bool { return !g.deleted.IsZero() })
}

// administer does what the day of the month asks for. Once in a quarter, a host is down for two days.
func (y *year) administer() {
	today := y.Now().UTC()
	hasFailure := today.Month()%3 == 1
	switch day := today.Day(); {
	case day == 1:
		y.createOnNewImage(today.Format("web-2006-01"))
	case day == 2:
		y.patch()
	case day == 3:
		y.retire(y.living()[1])
	case day == 5 && hasFailure:
		y.failOver()
	case day == 7 && hasFailure:
		y.RecoverHost(y.there)
	}
}

func (y *year) createOnNewImage(name string) {
	content := bytes.Repeat([]byte{byte(len(y.guests) + 1)}, yearImageSize)
	file := filepath.Join(y.Dir, "debian.raw")
	require.NoError(y.T, os.WriteFile(file, content, 0o600))
	var image api.VolumeResult
	imported := y.Must(api.KindVolumeImport, api.ImportArgs{Source: file, Volume: yearTemplate, Template: true, Replace: true})
	require.NoError(y.T, json.Unmarshal(imported.Answer, &image))

	var guest api.NewGuestResult
	args := api.GuestCreateArgs{Name: name, Image: yearTemplate, Linked: true, Memory: 48 << 20, Networks: []string{"none"}}
	require.NoError(y.T, json.Unmarshal(y.Must(api.KindGuestCreate, args).Answer, &guest))
	y.Must(api.KindGuestStart, api.StartArgs{Guest: name, On: y.here.Name})
	y.guests = append(y.guests, &yearGuest{name: name, uuid: guest.UUID, image: image.Volume, disk: content, nights: map[string][]byte{}})
}

// patch fails if the snapshot of the last month is still there.
func (y *year) patch() {
	for _, g := range y.living() {
		g.patched = y.Now()
		y.Must(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: g.name, Name: "patch", ExpiresIn: int64(patchLifetime / time.Second)})
	}
}

func (y *year) retire(g *yearGuest) {
	y.Must(api.KindGuestStop, api.StopArgs{Guest: g.name, Force: true})
	g.deleted = y.Now()
	y.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: g.name})
}

func (y *year) failOver() {
	y.Observe() // the other host learns of the latest definitions
	failed := y.here
	y.Fail(failed.Name)
	y.here = y.there
	y.there = failed
	for _, g := range y.living() {
		require.NoError(y.T, y.here.Virt.Start(ctx, g.name))
	}
}

// work lets each guest write, and the hosts do what is due.
func (y *year) work(day int) {
	offset := day % 37 * admin.BlockSize
	value := byte(100 + day)
	for _, g := range y.living() {
		y.Write(y.here.Name, g.name, "vda", int64(offset), value)
		copy(g.disk[offset:], bytes.Repeat([]byte{value}, admin.BlockSize))
		g.nights[dateOf(y.Now())] = slices.Clone(g.disk)
	}
	y.After(0)
	y.After(0) // a test follows the upload
	y.DeleteExpired()
}

func dateOf(at time.Time) string { return at.UTC().Format(time.DateOnly) }

func (y *year) snapshotsOf(g *yearGuest) []api.GuestSnapshot {
	all, err := y.Snapshots(y.here.Name, g.name)
	require.NoError(y.T, err)
	return all
}

// checkDay requires today's backups, and that nothing has ended early.
func (y *year) checkDay() {
	now := y.Now()
	status := y.Status()
	for _, g := range y.living() {
		if len(g.nights) > 1 { // its first backup may be due only on its second day
			require.Equal(y.T, api.BackupOK, status[g.name].State, "%s: %+v", dateOf(now), status[g.name])
			require.Equal(y.T, dateOf(now), dateOf(status[g.name].LastSuccess), g.name)
		}
		if now.Before(g.patched.Add(patchLifetime)) {
			require.Len(y.T, y.snapshotsOf(g), 1, "%s: %s", dateOf(now), g.name)
		}
	}
	for _, g := range y.guests {
		if y.Now().Add(time.Hour).Before(g.deleted.Add(y.keepDeleted)) {
			require.NotEmpty(y.T, y.Backups(g.name), "%s: %s", dateOf(now), g.name)
		}
	}
}

// checkExpired requires that what ended more than a day ago is gone.
func (y *year) checkExpired() {
	yesterday := y.Now().Add(-oneDay)
	for _, g := range y.living() {
		if g.patched.Add(patchLifetime).Before(yesterday) {
			assert.Empty(y.T, y.snapshotsOf(g), g.name)
		}
	}
	for _, g := range y.guests {
		if g.deleted.IsZero() {
			continue
		}
		all := append(y.Backups(g.name), remoteBackups(y.BackupSim, y.remote, g.name)...)
		if g.deleted.Add(y.keepDeleted).Before(yesterday) {
			assert.Empty(y.T, all, g.name)
			assert.NotContains(y.T, recordedDeletions(y.BackupSim), g.uuid)
		}
		for _, b := range all {
			assert.NotZero(y.T, b.Expires, "%s: %s", g.name, b.ID)
		}
	}
}

func (y *year) checkNoAlarm() {
	time.Sleep(5 * time.Minute) // the monitors look again
	y.After(0)
	for _, h := range y.Live() {
		h.Node().BackupSpace().Pass(ctx)
		assert.Empty(y.T, h.Node().Alarms.Alarms(ctx), h.Name)
	}
	assert.Empty(y.T, y.Unfinished())
}

// checkPrune requires that one prune leaves only what the living guests need.
func (y *year) checkPrune() {
	var pruned api.PruneResult
	require.NoError(y.T, json.Unmarshal(y.Must(api.KindVolumePrune, api.PruneArgs{}).Answer, &pruned))
	assert.Empty(y.T, pruned.Kept)
	assertNothingLeftOfTest(y.BackupSim)

	var images []string
	disks := 0
	for _, g := range y.living() {
		images = append(images, g.image)
		disks += 1 + len(y.snapshotsOf(g))
	}
	volumes, err := y.A.Engine().ManagedVolumes(ctx)
	require.NoError(y.T, err)
	var templates, others []string
	for _, v := range volumes {
		owner, isRecord := v.HasTagOf(model.TagRecord)
		switch {
		case isRecord:
			isOfDeleted := func(g *yearGuest) bool { return g.uuid == owner && !g.deleted.IsZero() }
			assert.False(y.T, slices.ContainsFunc(y.guests, isOfDeleted), v.Name())
		case slices.Contains(images, v.Name()):
			templates = append(templates, v.Name())
		default:
			assert.Empty(y.T, v.LeftoverKind(), v.Name())
			others = append(others, v.Name())
		}
	}
	assert.ElementsMatch(y.T, images, templates)
	assert.Len(y.T, others, disks)
}

// checkRestores restores every backup in the directory and in the remote. It follows the prune, because none may need an old image.
func (y *year) checkRestores() {
	for _, g := range y.guests {
		for _, b := range y.Backups(g.name) {
			y.checkRestore(g, b, api.BackupRestoreArgs{Dir: y.Dir})
		}
		for _, b := range remoteBackups(y.BackupSim, y.remote, g.name) {
			y.checkRestore(g, b, api.BackupRestoreArgs{FromRemote: api.FromRemote{Remote: y.remote}})
		}
	}
}

func (y *year) checkRestore(g *yearGuest, b api.Backup, from api.BackupRestoreArgs) {
	from.Guest = g.name
	from.Backup = b.ID
	from.Name = "restored"
	from.ToVG = "vg_two"
	from.Thin = true
	var restored api.BackupRestoreResult
	require.NoError(y.T, json.Unmarshal(y.Must(api.KindBackupRestore, from).Answer, &restored))
	content := y.FlatContent(restored.Disks[0].To)[:yearImageSize]
	assert.True(y.T, bytes.Equal(g.nights[dateOf(b.Created)], content), "%s: %s in %s", g.name, b.ID, cmp.Or(from.Remote, from.Dir))
	y.Must(api.KindGuestDelete, api.GuestDeleteArgs{Guest: from.Name})
}
