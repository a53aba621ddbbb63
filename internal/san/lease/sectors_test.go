package lease

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run/runtest"
)

// recordedSize is how much of each lease the recordings contain.
const recordedSize = 4 * block

// recorded returns the start of five leases from two real hosts, and what sanlock's tool made of them at that moment.
func recorded(t testing.TB, sector string) (leases [][]byte, rows []leaseRow) {
	t.Helper()
	dump, err := os.ReadFile("testdata/sectors-" + sector + ".dump")
	require.NoError(t, err)
	rows, err = parseDump(string(dump), "lvm_vg_san")
	require.NoError(t, err)
	packed, err := os.ReadFile("testdata/sectors-" + sector + ".gz")
	require.NoError(t, err)
	r, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)
	for range rows {
		lease := make([]byte, recordedSize)
		_, err := io.ReadFull(r, lease)
		require.NoError(t, err)
		leases = append(leases, lease)
	}
	require.Len(t, rows, 5)
	return leases, rows
}

// blocksOf reads a lease that continues with zeros, and counts the bytes.
func blocksOf(lease []byte, total *int) blockReader {
	return func(at int64) ([]byte, error) {
		b := make([]byte, block)
		copy(b, lease[min(at, int64(len(lease))):])
		*total += block
		return b, nil
	}
}

func seal(lease []byte) {
	binary.LittleEndian.PutUint32(lease[checksummed:], ^crc32.Update(1, crc32.MakeTable(crc32.Castagnoli), lease[:checksummed]))
}

func TestSectorsAgreeWithSanlock(t *testing.T) {
	for _, sector := range []string{"512", "4096"} {
		leases, rows := recorded(t, sector)
		for i, want := range rows {
			var total int
			got, err := readLease(blocksOf(leases[i], &total), "lvm_vg_san", []int{1, 2, 3, 40, 500, 600, 1000, 2000})
			require.NoError(t, err)
			got.offset = want.offset
			assert.Equal(t, want, got)
			assert.LessOrEqual(t, total, 40<<10)
		}
	}
}

func TestSingleLeaseNeedsNoProgram(t *testing.T) {
	for sector, size := range map[string]int{"512": 512, "4096": 4096} {
		leases, rows := recorded(t, sector)
		for i, want := range rows {
			l, err := readLeader(blocksOf(leases[i], new(int)))
			require.NoError(t, err)
			lease := make([]byte, 2048*size)
			copy(lease, leases[i])
			lastHost := lease[(int(l.Hosts)+1)*size:]
			lastHost[atMode] = modeShared
			lastHost[atMode+8] = 9
			want.shared = append(want.shared, sharedRow{int(l.Hosts), 9})

			r := New(runtest.New(t), t.TempDir(), nil)
			require.NoError(t, os.MkdirAll(filepath.Dir(r.lockVolume("vg_san")), 0o700))
			volume, err := os.Create(r.lockVolume("vg_san"))
			require.NoError(t, err)
			_, err = volume.WriteAt(lease, want.offset)
			require.NoError(t, err)
			require.NoError(t, volume.Close())

			got, err := r.lease(t.Context(), "vg_san", want.offset, want.resource)
			require.NoError(t, err)
			assert.Equal(t, want, got)
			_, err = r.lease(t.Context(), "vg_san", want.offset, "another")
			require.ErrorContains(t, err, "belongs to")
			_, isRead, err := r.readSingle(t.Context(), "vg_san", 0)
			require.NoError(t, err)
			assert.False(t, isRead, "zeros are no free lease")
		}
	}
}

func TestSmallClusterNeedsOneRead(t *testing.T) {
	leases, rows := recorded(t, "512")
	for i, want := range rows {
		var total int
		got, err := readLease(blocksOf(leases[i], &total), "lvm_vg_san", []int{1, 2, 6})
		require.NoError(t, err)
		assert.Equal(t, want.shared, got.shared)
		assert.Equal(t, block, total)
	}
}

func TestUnknownSectors(t *testing.T) {
	for name, spoil := range map[string]func(lease []byte){
		"magic":         func(l []byte) { l[0]++; seal(l) },
		"minor version": func(l []byte) { l[4] = 5; seal(l) },
		"major version": func(l []byte) { l[6] = 5; seal(l) },
		"sector size":   func(l []byte) { l[13] = 4; seal(l) },
		"lockspace":     func(l []byte) { l[56]++; seal(l) },
		"checksum":      func(l []byte) { l[40]++ },
	} {
		leases, _ := recorded(t, "512")
		spoil(leases[0])
		_, err := readLease(blocksOf(leases[0], new(int)), "lvm_vg_san", nil)
		require.ErrorIs(t, err, errUnknownLease, name)
	}
}

func TestReleased(t *testing.T) {
	for name, tt := range map[string]struct {
		writer uint64
		flags  byte
		free   bool
	}{
		"written by the other host, and released": {2, 1, true},
		"written by the other host, and held":     {2, 0, false},
		"written by its owner":                    {1, 1, false}, // the owner is about to mark it free
	} {
		for _, size := range []uint32{512, 4096} {
			lease := make([]byte, recordedSize)
			lease[2*size+atFlags] = tt.flags
			free, err := leader{SectorSize: size, Owner: 1, Timestamp: 9, Writer: tt.writer}.released(blocksOf(lease, new(int)))
			require.NoError(t, err, name)
			assert.Equal(t, tt.free, free, "%s, sectors of %d bytes", name, size)
		}
	}
}

// The first lease is read directly. The second is damaged, so the tool must read it.
func TestListFallsBackToTheTool(t *testing.T) {
	leases, rows := recorded(t, "512")
	leases[1][40]++
	dev := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dev, "mapper"), 0o700))
	path := filepath.Join(dev, "mapper/vg_san-lvmlock")
	disk := make([]byte, 3*leaseSize)
	copy(disk[leaseSize:], leases[0])
	copy(disk[2*leaseSize:], leases[1])
	require.NoError(t, os.WriteFile(path, disk, 0o600))

	f := runtest.New(t)
	r := New(f, dev, func() time.Duration { return 0 })
	f.ExpectLine("sanlock client host_status -D").Stdout("lockspace lvm_vg_san\n1 timestamp 5\n owner_generation=1\n owner_name=kvm-a\n").Always()
	f.ExpectLine("sanlock client gets -h 1").Stdout("s lvm_vg_san:1:x:0\nh 1 gen 1 timestamp 5 LIVE\n").Always()
	f.ExpectLine("sanlock direct dump " + path + ":2097152:1048576").Stdout("offset\n2097152 lvm_vg_san " + rows[1].resource + " 0 0 0 0\n")
	got, err := r.List(t.Context(), "vg_san", map[string]int64{rows[0].resource: leaseSize, rows[1].resource: 2 * leaseSize})
	require.NoError(t, err)
	require.Len(t, got, 2)
	assert.Equal(t, model.ModeEX, got[rows[0].resource][0].Mode)
	assert.Empty(t, got[rows[1].resource])
}

// Opening a FIFO blocks until it has a writer, as a read from stalled storage does.
func TestStalledLeaseVolume(t *testing.T) {
	dev := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dev, "mapper"), 0o700))
	path := filepath.Join(dev, "mapper/vg_san-lvmlock")
	require.NoError(t, unix.Mkfifo(path, 0o600))
	r := New(runtest.New(t), dev, func() time.Duration { return 0 })
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()

	_, err := r.settled(ctx, "vg_san", []leaseRow{{offset: leaseSize, timestamp: 9, owner: 1}})
	assert.Equal(t, api.KindStuck, api.KindOf(err))
	_, err = r.List(ctx, "vg_san", map[string]int64{"uuid": leaseSize})
	assert.Equal(t, api.KindStuck, api.KindOf(err))

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = r.List(cancelled, "vg_san", map[string]int64{"uuid": leaseSize})
	require.ErrorIs(t, err, context.Canceled)
	assert.NotEqual(t, api.KindStuck, api.KindOf(err))
}

func FuzzSectors(f *testing.F) {
	leases, _ := recorded(f, "512")
	for _, lease := range leases {
		f.Add(lease[:2048])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		lease := append(bytes.Clone(data), make([]byte, block)...)
		seal(lease) // the fuzzer would never find a valid checksum
		row, err := readLease(blocksOf(lease, new(int)), "lvm_vg_san", []int{1, 2})
		if err != nil {
			require.ErrorIs(t, err, errUnknownLease)
		}
		for _, h := range candidates(row) {
			require.Positive(t, h.HostID)
			require.GreaterOrEqual(t, h.Gen, int64(0))
		}
	})
}

func FuzzDaemonOutput(f *testing.F) {
	f.Add("lockspace lvm_vg\n1 timestamp 433\n    last_check=437\n    last_live=1\n    owner_name=kvm-a\n", "s lvm_vg:2:/dev/x:0\nh 1 gen 0 timestamp 433 FAIL\n")
	f.Add("daemon kvm-a\n    use_watchdog=1\ns lvm_vg:1:/dev/x:0\n    io_timeout=2\nr lvm_vg:a:/dev/x:1:SH p 1 ORPHAN\n", "VG vg lock_type=dlm u\nLS dlm lvm_vg\nLK LV ex a\n")
	f.Fuzz(func(t *testing.T, first, second string) {
		table, _ := parseHostStatus(first, "lvm_vg")
		seen, _ := parseGets(second, "lvm_vg")
		for id := range merge(table, seen) {
			require.Positive(t, id)
		}
		daemon, _ := ParseDaemon(first)
		for _, space := range daemon.Spaces {
			require.GreaterOrEqual(t, space.HostID, 0)
		}
		orphans, _ := parseOrphans(first, nil)
		for _, o := range orphans {
			require.Contains(t, first, o.LV)
		}
		local, _ := parseInfo(second)
		for _, vg := range local.VGs {
			for lv := range vg.Locks {
				require.Contains(t, second, lv)
			}
		}
	})
}

// sanlock may mark the leases of another protocol by a flag alone.
func TestLeaseWithAnUnknownFlagIsLeftToSanlock(t *testing.T) {
	const atLeaderFlags = 8
	leases, _ := recorded(t, "512")
	withFlags := func(flags uint32) error {
		record := leases[0]
		binary.LittleEndian.PutUint32(record[atLeaderFlags:], flags)
		binary.LittleEndian.PutUint32(record[checksummed:], ^crc32.Update(1, crc32.MakeTable(crc32.Castagnoli), record[:checksummed]))
		_, err := readLeader(blocksOf(record, new(int)))
		return err
	}
	require.NoError(t, withFlags(0x11))
	for _, flag := range []uint32{0x2, 0x4, 0x8, 0x100, 1 << 31} {
		require.ErrorIs(t, withFlags(0x10|flag), errUnknownLease, "flag %#x", flag)
	}
}
