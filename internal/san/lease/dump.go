package lease

import (
	"context"
	"fmt"
	"strings"
)

// leaseSize is the distance between leases and the read size for one lease. sanlock rounds it up for 4096-byte
// sectors.
const leaseSize = 1 << 20

// leaseRow is a lease in `sanlock direct dump`, with its shared holders.
type leaseRow struct {
	offset    int64
	resource  string // LV UUID, "VGLK", "GLLK" or "#unused"; the host name in a delta lease
	timestamp int64  // 0: no exclusive owner
	owner     int    // host ID of the current or last owner
	gen       int64
	version   int64 // rises with each acquisition; 0 in a delta lease
	delta     bool  // a host lease, which shows that the host is alive
	shared    []sharedRow
}

// sharedRow is a shared holder of a lease.
type sharedRow struct {
	host int
	gen  int64
}

// dump reads leases from the disk; it needs neither lvmlockd nor sanlock's daemon.
func (r *Reader) dump(ctx context.Context, vg string, offset, size int64) (string, error) {
	return r.sanlock(ctx, "direct", "dump", fmt.Sprintf("%s:%d:%d", r.lockVolume(vg), offset, size))
}

// hostLeases reads the leases of the hosts from the disk.
func (r *Reader) hostLeases(ctx context.Context, vg string) ([]leaseRow, error) {
	out, err := r.dump(ctx, vg, 0, leaseSize)
	if err != nil {
		return nil, err
	}
	return parseDump(out, lockspacePrefix+vg)
}

// parseDump reads the rows of a dump (direct_dump in sanlock's direct.c):
//
//	  offset   lockspace   resource  timestamp  own  gen lver
//	71303168  lvm_vg_san    LV-UUID 0000000000 0002 0001 1
//	                                           0002 0001 SH
//
// An unreadable disk yields no rows and exit code 0, and a partial row may be garbage. A row that is invalid or belongs
// to another lockspace is an error.
func parseDump(out, lockspace string) ([]leaseRow, error) {
	var rows []leaseRow
	header := false
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) > 6 && strings.HasPrefix(f[len(f)-1], "0x") { // sanlock 5 appends flags
			f = f[:len(f)-1]
		}
		switch {
		case len(f) == 0:
		case f[0] == "offset" && !header:
			header = true
		case header && len(f) == 3 && f[2] == "SH" && len(rows) > 0 && !rows[len(rows)-1].delta:
			var host, gen int64
			if err := numbers(f, map[int]*int64{0: &host, 1: &gen}); err != nil || host <= 0 {
				return nil, parseError("cannot parse a shared holder: %s", quoted(line))
			}
			last := &rows[len(rows)-1]
			last.shared = append(last.shared, sharedRow{host: int(host), gen: gen})
		case header && (len(f) == 6 || len(f) == 7):
			row, err := parseRow(f)
			if err != nil {
				return nil, parseError("cannot parse a lease: %s", quoted(line))
			}
			if f[1] != lockspace {
				return nil, parseError("a lease belongs to %q, not to %q", f[1], lockspace)
			}
			rows = append(rows, row)
		default:
			return nil, parseError("cannot parse the lease dump: %s", quoted(line))
		}
	}
	if !header {
		return nil, parseError("the lease dump is empty")
	}
	return rows, nil
}

// parseRow reads a row with six fields (a delta lease) or seven.
func parseRow(f []string) (leaseRow, error) {
	row := leaseRow{resource: f[2], delta: len(f) == 6}
	var owner int64
	into := map[int]*int64{0: &row.offset, 3: &row.timestamp, 4: &owner, 5: &row.gen}
	if !row.delta {
		into[6] = &row.version
	}
	if err := numbers(f, into); err != nil {
		return leaseRow{}, err
	}
	row.owner = int(owner)
	if row.timestamp != 0 && row.owner == 0 {
		return leaseRow{}, fmt.Errorf("the lease owner has no host ID")
	}
	return row, nil
}
