package gate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
)

var vm1 = Guest{Name: "vm1", UUID: "11111111-2222-4333-8444-000000000001", PID: 700}

const volume = "/dev/vg_san/vm1"

// newGate returns a gate whose daemon is down, for a paused vm1 with one disk.
func newGate(t *testing.T, disk, job string) *Gate {
	t.Helper()
	dir := t.TempDir()
	status := fmt.Sprintf(`<domstatus state='paused' reason='user' pid='700'>%s<domain type='kvm'><name>vm1</name><uuid>%s</uuid>
		<devices><disk type='block'><source dev='%s'/><target dev='vda'/></disk></devices></domain></domstatus>`, job, vm1.UUID, disk)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "vm1.xml"), []byte(status), 0o600))
	g := &Gate{
		Store:      StoreIn(dir),
		StatusDir:  dir,
		Resolver:   &domain.Resolver{Root: dir},
		QEMU:       &fakeQEMU{cpus: "asleep"},
		BreakGlass: func() bool { return false },
		Log:        slog.New(slog.DiscardHandler),
		Ask: func(context.Context, api.HookCall) (api.HookVerdict, error) {
			return api.HookVerdict{}, errors.New("virtlvmd is down")
		},
	}
	require.NoError(t, g.Store.SetUnmanaged(map[string]string{"vg_local": "local-uuid"}))
	return g
}

func TestOnlyNewManagedImagesNeedTheDaemon(t *testing.T) {
	for name, tc := range map[string]struct {
		disk, image string
		refused     bool
	}{
		"a resume":                         {volume, volume, false},
		"a digest in place of a path":      {volume, "", false},
		"a new volume":                     {volume, "/dev/vg_san/top", true},
		"a file over a volume":             {volume, "/srv/top.qcow2", true},
		"a volume for a guest on a file":   {"/srv/vm1.raw", "/dev/vg_san/top", true},
		"a file for a guest on a file":     {"/srv/vm1.raw", "/srv/top.qcow2", false},
		"volumes of an unmanaged VG":       {"/dev/vg_local/vm1", "/dev/mapper/vg_local-top", false},
		"a VG that the daemon has not met": {"/dev/vg_new/vm1", "/dev/vg_new/top", true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGate(t, tc.disk, "")
			err := g.Acquire(t.Context(), vm1, Image{Path: tc.image})
			assert.Equal(t, tc.refused, err != nil, "%v", err)
			g.BreakGlass = func() bool { return true }
			assert.NoError(t, g.Acquire(t.Context(), vm1, Image{Path: tc.image}))
		})
	}
}

func depart(t *testing.T, g *Gate, d *OutgoingMigration) {
	t.Helper()
	_, err := g.Store.Update(vm1.UUID, func(s *State) { s.Departure = d })
	require.NoError(t, err)
}

func TestSourceResumesOnlyBeforeTheSwitchover(t *testing.T) {
	const job = `<job type='none' async='migration out' phase='%s' asyncStarted='%d'/>`
	for name, tc := range map[string]struct {
		job     string
		pid     int
		refused bool
	}{
		"during the transfer":        {fmt.Sprintf(job, "perform3", 5), vm1.PID, false},
		"after the transfer":         {fmt.Sprintf(job, "perform3_done", 5), vm1.PID, true},
		"after Finish has failed":    {fmt.Sprintf(job, "confirm3_cancelled", 5), vm1.PID, true},
		"during another migration":   {fmt.Sprintf(job, "perform3", 6), vm1.PID, true},
		"after the job":              {"", vm1.PID, true},
		"with a damaged status file": {"<job type=", vm1.PID, true},
		"the state of a former QEMU": {"", 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGate(t, volume, tc.job)
			depart(t, g, &OutgoingMigration{PID: tc.pid, JobStarted: 5, Peer: "kvm-b"})
			g.Release(vm1)
			err := g.Acquire(t.Context(), vm1, Image{Path: volume})
			assert.Equal(t, tc.refused, err != nil, "%v", err)
		})
	}
}

func TestResumeBeforeTheSwitchoverIsRecordedOrRefused(t *testing.T) {
	g := newGate(t, volume, `<job type='none' async='migration out' phase='perform3' asyncStarted='5'/>`)
	depart(t, g, &OutgoingMigration{PID: vm1.PID, JobStarted: 5, Peer: "kvm-b"})
	require.NoError(t, g.Acquire(t.Context(), vm1, Image{Path: volume}))
	state, err := g.Store.Read(vm1.UUID)
	require.NoError(t, err)
	assert.True(t, state.Departure.Open, "the destination's announcement would be refused")
}

// fakeQEMU holds no lock.
type fakeQEMU struct {
	inactive bool
	cpus     string
	cpusErr  error
}

func (q *fakeQEMU) SleepingCPUs(Guest) (string, error) { return q.cpus, q.cpusErr }

func (q *fakeQEMU) ImagesActive(Guest) (bool, error) { return !q.inactive, nil }
func (*fakeQEMU) KeepInactive(Guest) (func(), error) { return nil, nil }

func TestACompleteTransferOverrulesTheStatusFile(t *testing.T) {
	g := newGate(t, volume, `<job type='none' async='migration out' phase='perform3' asyncStarted='5'/>`)
	g.QEMU = &fakeQEMU{inactive: true}
	depart(t, g, &OutgoingMigration{PID: vm1.PID, JobStarted: 5, Peer: "kvm-b", Resume: true})
	require.ErrorContains(t, g.Acquire(t.Context(), vm1, Image{Path: volume}), "may have run on kvm-b")
}

type unreadableSAN struct{ LVM }

func (unreadableSAN) VGs(context.Context, ...string) ([]lvm.VG, error) {
	return nil, errors.New("timed out")
}

func TestUnreadableMarkIsNoEvidence(t *testing.T) {
	g := newGate(t, volume, `<job type='none' async='migration out' phase='perform3' asyncStarted='5'/>`)
	g.LVM = unreadableSAN{}
	depart(t, g, &OutgoingMigration{PID: vm1.PID, JobStarted: 5, Peer: "kvm-b", Mark: NewMark("vg_san", "kvm-a", "grant")})
	require.ErrorContains(t, g.Acquire(t.Context(), vm1, Image{Path: volume}), "may have run on kvm-b")
}

func TestSourceWaitsForEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(t, volume, "")
		g.Patience = 5 * time.Second
		d := &OutgoingMigration{PID: vm1.PID, Peer: "kvm-b", Outcome: NeverRan}
		depart(t, g, d)
		require.ErrorContains(t, g.Acquire(t.Context(), vm1, Image{Path: volume}), "no exclusive locks yet")

		time.AfterFunc(time.Second, func() { assert.NoError(t, g.Store.UpdateDeparture(vm1.UUID, d, (*OutgoingMigration).Continue)) })
		require.NoError(t, g.Acquire(t.Context(), vm1, Image{Path: volume}))
	})
}

func TestUnreadableStateIsNeitherIgnoredNorOverwritten(t *testing.T) {
	for _, doc := range []string{`{"version":2}`, `{"vers`} {
		g := newGate(t, volume, "")
		path := g.Store.guestFile(vm1.UUID).Path
		require.NoError(t, os.WriteFile(path, []byte(doc), 0o600))
		require.Error(t, g.Store.Lift(vm1.UUID))
		require.ErrorContains(t, g.Acquire(t.Context(), vm1, Image{Path: volume}), path)
	}
}

func registration() []byte { return registrationFor(3) }

func registrationFor(domainID uint32) []byte {
	id := uuid.MustParse(vm1.UUID)
	return appendNumbers(appendString(id[:], vm1.Name), domainID, 700, 0)
}

func acquisition() []byte { return appendNumbers(appendString(appendString(nil, ""), volume), 0) }

func TestServeSpeaksTheLockProtocol(t *testing.T) {
	g := newGate(t, volume, "")
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	require.NoError(t, err)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer listener.Close()
	serving.Go(func() { assert.NoError(t, g.Serve(t.Context(), listener)) })

	ours, err := Probe(t.Context(), socket)
	require.NoError(t, err)
	assert.True(t, ours)

	conn, err := net.Dial("unix", socket)
	require.NoError(t, err)
	defer conn.Close()
	refusal := func(procedure uint32, args []byte) string {
		require.NoError(t, writeMessage(conn, header{Program: lockProgram, Version: lockVersion, Procedure: procedure, Serial: 9}, args))
		reply, body, err := readMessage(conn)
		require.NoError(t, err)
		assert.EqualValues(t, 9, reply.Serial)
		if reply.Status != statusError {
			return ""
		}
		d := decoder{data: bytes.NewBuffer(body[12:])}
		return d.text()
	}
	assert.Contains(t, refusal(procAcquire, acquisition()), "has not named a guest")
	assert.Contains(t, refusal(procRegister, registration()[:20]), "truncated")
	assert.Contains(t, refusal(99, nil), "does not support procedure 99")
	assert.Empty(t, refusal(procRegister, registration()))

	require.NoError(t, g.Store.Bar(vm1.UUID, "its disks are being switched"))
	assert.Equal(t, "virtlvm: its disks are being switched", refusal(procAcquire, acquisition()))
	assert.Empty(t, refusal(procRelease, acquisition()), "a pause is never refused")
	assert.Equal(t, "virtlvm: its disks are being switched", refusal(procRegister, registrationFor(idResume)), "no image may follow")
	assert.Empty(t, refusal(procRegister, registrationFor(idPause)))

	// An operation that has begun outlasts the listener.
	require.NoError(t, listener.Close())
	require.NoError(t, g.Store.Lift(vm1.UUID))
	assert.Empty(t, refusal(procAcquire, acquisition()))
}

func FuzzDecode(f *testing.F) {
	f.Add(registration())
	f.Add(acquisition())
	f.Fuzz(func(t *testing.T, body []byte) {
		if guest, _, err := decodeGuest(body); err == nil {
			assert.Contains(t, string(body), guest.Name)
		}
		if image, err := decodeImage(body); err == nil {
			assert.Contains(t, string(body), image.Path)
		}
	})
}
