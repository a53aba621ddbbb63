package vgrecovery

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/vgmeta"
)

const (
	vgUUID    = "vgvgvg-0000-0000-0000-0000-0000-000001"
	otherUUID = "vgvgvg-0000-0000-0000-0000-0000-000002"
	firstPV   = "pvpvpv-0000-0000-0000-0000-0000-000001"
	secondPV  = "pvpvpv-0000-0000-0000-0000-0000-000002"
	leasesLV  = "lvlvlv-0000-0000-0000-0000-0000-000001"
	diskLV    = "lvlvlv-0000-0000-0000-0000-0000-000002"

	mib = 1 << 20
	// Each LUN has 64 extents of 1 MiB after 8 MiB of metadata. The first has 8 extents of leases, and then the disk.
	dataStart = 8 * mib
	diskLease = 6 * mib
	diskStart = dataStart + 8*mib
	lunSize   = dataStart + 64*mib
	epoch     = 1_800_000_000
)

// state is a version of the VG. The disk has as many extents as the seqno.
type state struct {
	seqno   int
	uuid    string // vgUUID by default
	written int    // seconds; the seqno by default
	second  bool   // it has a second PV
	missing bool   // the first PV is flagged
}

func (s state) text() string {
	if s.uuid == "" {
		s.uuid = vgUUID
	}
	if s.written == 0 {
		s.written = s.seqno
	}
	pv := func(name, uuid, device, flags string) string {
		return fmt.Sprintf("%s {\nid = %q\ndevice = %q\nflags = [%s]\npe_start = 16384\npe_count = 64\n}\n", name, uuid, device, flags)
	}
	lv := func(name, uuid, lock string, first, count int) string {
		return fmt.Sprintf("%s {\nid = %q\n%s\nsegment1 {\nstart_extent = 0\nextent_count = %d\nstripes = [\"pv0\", %d]\n}\n}\n",
			name, uuid, lock, count, first)
	}
	pvs := pv("pv0", firstPV, "/dev/sdb", map[bool]string{true: `"MISSING"`}[s.missing])
	if s.second {
		pvs += pv("pv1", secondPV, "/dev/sdc", "")
	}
	lvs := lv("lvmlock", leasesLV, "", 0, 8) + lv("disk", diskLV, fmt.Sprintf(`lock_args = "1.0.0:%d"`, diskLease), 8, s.seqno)
	return fmt.Sprintf(`contents = "Text Format Volume Group"
description = "Created *before* executing 'lvextend'"
creation_time = %d
vg {
id = %q
seqno = %d
lock_type = "sanlock"
extent_size = 2048
physical_volumes {
%s}
logical_volumes {
%s}
}
`, epoch+s.written, s.uuid, s.seqno, pvs, lvs)
}

// world is three hosts, of which kvm-a runs the command. The first 4 MiB of its /dev/sdb are zeros, and the leases are intact.
type world struct {
	*testing.T
	a, b, c *host
	others  []string
	request api.VGRecoveryRequest
}

// host answers the programs that the service runs.
type host struct {
	t          *testing.T
	name, root string
	down       error
	backupsOff bool
	labels     []vgmeta.Label
	committed  state
	remnant    *state
	signatures string
	tables     string
	opens      string
	lockspaces []lease.Lockspace
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, others: []string{"kvm-b", "kvm-c"}, request: api.VGRecoveryRequest{VG: "vg"}}
	for name, h := range map[string]**host{"kvm-a": &w.a, "kvm-b": &w.b, "kvm-c": &w.c} {
		*h = &host{t: t, name: name, root: t.TempDir(), lockspaces: []lease.Lockspace{{VG: "vg", GlobalLock: true}}}
		require.NoError(t, os.MkdirAll((*h).root+"/sys/block", 0o700))
		(*h).backup(state{seqno: 10})
	}
	for i, device := range []string{"sdb", "sdc"} {
		w.a.write("/dev/"+device, "")
		w.a.write("/sys/class/block/"+device+"/dev", fmt.Sprint("8:", 16*(i+1)))
		require.NoError(t, os.Truncate(w.a.root+"/dev/"+device, lunSize))
	}
	w.a.put("sdb", 4*mib, []byte("former metadata"))
	w.a.put("sdb", dataStart, record(0x12212010, "kvm-a"))
	w.a.put("sdb", dataStart+diskLease, record(0x06152010, diskLV))
	w.a.put("sdb", diskStart, []byte("data"))
	return w
}

// record returns a leader record of sanlock.
func record(magic uint32, resource string) []byte {
	b := make([]byte, 512)
	binary.LittleEndian.PutUint32(b, magic)
	binary.LittleEndian.PutUint32(b[4:], 0x00060004)
	binary.LittleEndian.PutUint32(b[12:], 512)
	copy(b[56:], "lvm_vg")
	copy(b[104:], resource)
	binary.LittleEndian.PutUint32(b[168:], ^crc32.Update(1, crc32.MakeTable(crc32.Castagnoli), b[:168]))
	return b
}

func (h *host) write(path, text string) {
	require.NoError(h.t, os.MkdirAll(filepath.Dir(h.root+path), 0o700))
	require.NoError(h.t, os.WriteFile(h.root+path, []byte(text), 0o600))
}

func (h *host) put(device string, offset int64, data []byte) {
	f, err := os.OpenFile(h.root+"/dev/"+device, os.O_WRONLY, 0)
	require.NoError(h.t, err)
	_, err = f.WriteAt(data, offset)
	require.NoError(h.t, err)
	require.NoError(h.t, f.Close())
}

// store writes a copy, with its own time as that of the file.
func (h *host) store(path string, s state) {
	h.write(path, s.text())
	m, err := vgmeta.Parse(s.text())
	require.NoError(h.t, err)
	require.NoError(h.t, os.Chtimes(h.root+path, time.Time{}, m.Written))
}

func (h *host) backup(s state)  { h.store("/lvm/backups/vg", s) }
func (h *host) archive(s state) { h.store(fmt.Sprintf("/lvm/archives/vg_%05d-123.vg", s.seqno), s) }

// activate maps an open volume to a range of /dev/sdb.
func (h *host) activate(name, uuid string, start, size int64) {
	dmUUID := "LVM-" + vgmeta.Compact(vgUUID+uuid)
	dir := fmt.Sprintf("/sys/block/dm-%d/dm/", strings.Count(h.tables, "\n"))
	h.write(dir+"name", "vg-"+name)
	h.write(dir+"uuid", dmUUID)
	h.tables += fmt.Sprintf("vg-%s: 0 %d linear 8:16 %d\n", name, size/512, start/512)
	h.opens += "1:" + dmUUID + "\n"
}

// sees lets LVM find a physical volume of a VG named vg.
func (h *host) sees(device, pv, vg string) {
	h.labels = append(h.labels, vgmeta.Label{Device: device, PV: pv, VG: "vg", VGUUID: vg, Areas: 1})
}

// Run knows only programs that change nothing.
func (h *host) Run(_ context.Context, cmd run.Cmd) (run.Result, error) {
	var out string
	switch line := strings.Join(cmd.Argv(), " "); {
	case cmd.Name == "lvmconfig":
		out = fmt.Sprintf("backup=%d\nbackup_dir=\"/lvm/backups\"\narchive_dir=\"/lvm/archives\"\n", map[bool]int{false: 1}[h.backupsOff])
	case line == "dmsetup table":
		out = h.tables
	case strings.HasPrefix(line, "dmsetup info"):
		out = h.opens
	case cmd.Name == "pvs":
		rows, err := json.Marshal(h.labels)
		require.NoError(h.t, err)
		out = fmt.Sprintf(`{"report": [{"pv": %s}]}`, rows)
	case cmd.Name == "lsblk":
		out = fmt.Sprintf(`{"blockdevices": [{"name": "/dev/sdb", "kname": "/dev/sdb", "type": "disk", "size": %d},
			{"name": "/dev/sdc", "kname": "/dev/sdc", "type": "disk", "size": %[1]d}]}`, lunSize)
	case strings.HasPrefix(line, "wipefs --no-act"):
		out = h.signatures
	case strings.HasPrefix(line, "lvm pvck --dump metadata "):
		h.dump(cmd, h.committed)
	case strings.HasPrefix(line, "lvm pvck --dump metadata_search "):
		if h.remnant != nil {
			out = fmt.Sprintf("  metadata at 5000192 length 900 crc 0badcafe vg vg seqno %d id %s\n", h.remnant.seqno, vgUUID)
			h.dump(cmd, *h.remnant)
		}
	default:
		h.t.Errorf("%s has run %s", h.name, line)
	}
	return run.Result{Stdout: []byte(out)}, nil
}

func (h *host) dump(cmd run.Cmd, s state) {
	if i := slices.Index(cmd.Args, "--file"); i >= 0 {
		require.NoError(h.t, os.WriteFile(cmd.Args[i+1], []byte(s.text()), 0o600))
	}
}

func (w *world) service(h *host) Service {
	return Service{
		Host: h.name, Root: h.root, Dir: h.root + "/saved", Runner: h, Peers: api.CallerFunc(w.call),
		Others:     func(context.Context) []string { return w.others },
		Lockspaces: func(context.Context) ([]lease.Lockspace, bool, error) { return h.lockspaces, false, nil },
		Guests:     func(string) []string { return []string{"Ann's vm"} },
	}
}

func (w *world) call(ctx context.Context, name, _ string, in, out any) error {
	h := map[string]*host{"kvm-b": w.b, "kvm-c": w.c}[name]
	if h.down != nil {
		return h.down
	}
	convey := func(from, to any) error {
		body, err := json.Marshal(from)
		require.NoError(w, err)
		return json.Unmarshal(body, to)
	}
	answer, err := w.service(h).PeerRoute().Handle(ctx, "kvm-a", func(q any) error { return convey(in, q) })
	if err != nil {
		return err
	}
	return convey(answer, out)
}

func (w *world) recover() api.VGRecovery {
	r, err := w.service(w.a).Recover(w.Context(), w.request)
	require.NoError(w, err)
	require.False(w, len(r.Steps) > 0 && r.Problem != "", "steps despite a problem")
	return r
}

// chosen returns the host and the seqno of the chosen copy.
func chosen(r api.VGRecovery) string {
	i := slices.IndexFunc(r.Copies, func(c api.MetadataCopy) bool { return c.Chosen })
	if i < 0 {
		return ""
	}
	return fmt.Sprint(r.Copies[i].Host, " ", r.Copies[i].Seqno)
}

// script returns a line for each step without commands, and for each command.
func script(r api.VGRecovery) string {
	var lines []string
	for _, step := range r.Steps {
		hosts := strings.Join(step.Hosts, ",")
		if len(step.Commands) == 0 {
			lines = append(lines, hosts+": "+step.Text)
		}
		for _, command := range step.Commands {
			lines = append(lines, hosts+": "+strings.ReplaceAll(command, r.File, "FILE"))
		}
	}
	return strings.Join(lines, "\n")
}
