package vgread

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	runner "virtlvm/internal/base/run"
	"virtlvm/internal/san/lvm"
)

// The layout of the test's PVs, which have a small ring.
const (
	areaStart = 4096
	areaSize  = 16 << 10
	leaseAt   = 66 << 20
)

// host has devices in memory, and answers LVM's reports.
type host struct {
	*Reader
	t *testing.T

	mu      sync.Mutex
	devices map[string][]byte
	broken  map[string]error
	pvs     []lvm.Accepted
	reports map[string]string // by program, if not made from pvs
	warning string
	owner   uint64 // of the lease of each VG
	ring    uint64 // offset of the next text
	runs    int    // of pvs
	reads   []string
	// beforeRead may change the host.
	beforeRead func(device string, offset int64)
}

// onHost runs a test with a simulated clock, and with the VG "vg" on /dev/a and /dev/b.
func onHost(t *testing.T, test func(*testing.T, *host)) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		h.setVG("vg", "a", "b")
		h.commit(vgText("vg", 1, "ab", lvText("one", 1)), "a", "b")
		test(t, h)
	})
}

func newHost(t *testing.T) *host {
	h := &host{t: t, devices: map[string][]byte{}, broken: map[string]error{}, reports: map[string]string{}, ring: sector}
	began := time.Now()
	uptime := func() time.Duration { return time.Since(began) }
	h.Reader = New(Deps{LVM: lvm.New(h, "/sys"), Root: t.TempDir(), ReadAt: h.readAt, Uptime: uptime})
	return h
}

func (h *host) Run(_ context.Context, cmd runner.Cmd) (runner.Result, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if report, isGiven := h.reports[cmd.Name]; isGiven {
		return runner.Result{Stdout: []byte(report)}, nil
	}
	h.runs++
	var rows []map[string]string
	for _, pv := range h.pvs {
		rows = append(rows, map[string]string{"pv_name": pv.Device, "pv_uuid": pv.PV, "vg_name": pv.VG})
	}
	out, err := json.Marshal(map[string]any{"report": []any{map[string]any{"pv": rows}}})
	return runner.Result{Stdout: out, Stderr: []byte(h.warning)}, err
}

func (h *host) readAt(_ context.Context, device string, offset, length int64) ([]byte, error) {
	if h.beforeRead != nil {
		h.beforeRead(device, offset)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reads = append(h.reads, fmt.Sprintf("%s@%d", device, offset))
	if err := h.broken[device]; err != nil {
		return nil, err
	}
	data := make([]byte, length)
	if vg, isLease := strings.CutSuffix(strings.TrimPrefix(device, "/dev/mapper/"), "-lvmlock"); isLease {
		if offset == leaseAt {
			copy(data, leaderRecord(vg, h.owner))
		}
		return data, nil
	}
	content, exists := h.devices[device]
	if !exists {
		return nil, fs.ErrNotExist
	}
	return data[:copy(data, content[offset:])], nil
}

func leaderRecord(vg string, owner uint64) []byte {
	le := binary.LittleEndian
	b := make([]byte, sector)
	le.PutUint32(b, 0x06152010)
	le.PutUint32(b[4:], 0x00060004)
	le.PutUint32(b[12:], sector)
	le.PutUint64(b[16:], 2000)
	le.PutUint64(b[32:], owner)
	copy(b[56:], "lvm_"+vg)
	copy(b[104:], "VGLK")
	le.PutUint64(b[152:], owner) // the timestamp
	le.PutUint32(b[168:], ^crc32.Update(1, crc32.MakeTable(crc32.Castagnoli), b[:168]))
	le.PutUint64(b[176:], owner)
	return b
}

func uuidOf(name string) string { return strings.Repeat(name, 32) }

// setVG changes what pvs says about some devices, each named by a letter.
func (h *host) setVG(vg string, names ...string) {
	for _, name := range names {
		h.pvs = slices.DeleteFunc(h.pvs, func(pv lvm.Accepted) bool { return pv.PV == uuidOf(name) })
		h.pvs = append(h.pvs, lvm.Accepted{Device: "/dev/" + name, PV: uuidOf(name), VG: vg})
	}
}

// commit writes a label and a text to some devices. The empty text makes them orphans.
func (h *host) commit(text string, names ...string) {
	for _, name := range names {
		device := h.devices["/dev/"+name]
		if device == nil {
			device = make([]byte, areaStart+areaSize)
			h.devices["/dev/"+name] = device
		}
		writeLabel(device, name, span{areaStart, areaSize})
		writeArea(device, span{areaStart, areaSize}, h.ring, text)
	}
	h.ring = sector + (h.ring+uint64(len(text))/sector*sector)%(areaSize-sector)
}

func writeLabel(device []byte, name string, areas ...span) {
	le := binary.LittleEndian
	label := device[sector:][:sector]
	clear(label)
	copy(label, "LABELONE\x01")
	label[20] = 32
	copy(label[24:], "LVM2 001"+uuidOf(name))
	le.PutUint64(label[72:], 1<<20)
	for i, a := range areas {
		le.PutUint64(label[104+16*i:], a.Offset)
		le.PutUint64(label[112+16*i:], a.Size)
	}
	le.PutUint32(label[16:], lvm.Checksum(label[20:]))
}

func writeArea(device []byte, place span, offset uint64, text string) {
	area := device[place.Offset:][:place.Size]
	var committed slot
	if text != "" {
		committed = slot{Offset: offset, Size: uint64(len(text)), Checksum: lvm.Checksum([]byte(text))}
		copy(area[sector:], text[copy(area[offset:], text):])
	}
	writeHeader(device, place, committed)
}

func writeHeader(device []byte, place span, committed slot) {
	header := device[place.Offset:][:sector]
	fields := areaHeader{Magic: [16]byte([]byte(areaMagic)), Version: 1, Area: place, Committed: committed}
	if _, err := binary.Encode(header, binary.LittleEndian, fields); err != nil {
		panic(err)
	}
	binary.LittleEndian.PutUint32(header, lvm.Checksum(header[4:]))
}

// vgText has a PV for each letter of pvs.
func vgText(name string, sequence int, pvs string, volumes ...string) string {
	var members string
	for i, pv := range strings.Split(pvs, "") {
		members += fmt.Sprintf("pv%d {\nid = %q\ndevice = \"/dev/hint\"\nstatus = [\"ALLOCATABLE\"]\nflags = []\n"+
			"pe_start = 2048\npe_count = 100\n}\n", i, uuidOf(pv))
	}
	return fmt.Sprintf(`%s {
id = "vg-uuid"
seqno = %d
status = ["RESIZEABLE", "READ"]
flags = ["WRITE_LOCKED"]
lock_type = "sanlock"
extent_size = 8192
physical_volumes {
%s}
logical_volumes {
%s}
}
contents = "Text Format Volume Group"
version = 1
`+"\x00", name, sequence, members, strings.Join(volumes, ""))
}

func lvText(name string, firstExtent int) string {
	return fmt.Sprintf(`%[1]s {
id = "%[1]s-uuid"
status = ["READ", "VISIBLE"]
tags = ["b", "a"]
lock_args = "1.0.0:70254592"
segment_count = 1
segment1 {
start_extent = 0
extent_count = 1
type = "striped"
stripe_count = 1
stripes = [
"pv0", %[2]d
]
}
}
`, name, firstExtent)
}

func (h *host) version(vg string) Version {
	h.t.Helper()
	version, err := h.Version(h.t.Context(), vg)
	require.NoError(h.t, err)
	return version
}

func (h *host) versions() map[string]Version {
	h.t.Helper()
	versions, err := h.Versions(h.t.Context())
	require.NoError(h.t, err)
	return versions
}

func (h *host) metadata(vg string) *Metadata {
	h.t.Helper()
	m, err := h.Read(h.t.Context(), vg)
	require.NoError(h.t, err)
	return m
}

func (h *host) readError(vg string) error {
	_, err := h.Read(h.t.Context(), vg)
	return err
}

// readsOf returns the reads that a function causes.
func (h *host) readsOf(do func()) []string {
	h.reads = nil
	do()
	return h.reads
}
