package cluster

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
)

// MakeBootable puts a guest that writes once per second on inactive raw volumes.
func (h *Host) MakeBootable(ctx context.Context, volumes ...Volume) error {
	return h.writeBoot(ctx, calmBootSector(), volumes)
}

// MakeBusy is MakeBootable with a guest that writes too much for a copy at 1 MiB/s to catch up.
func (h *Host) MakeBusy(ctx context.Context, volumes ...Volume) error {
	return h.writeBoot(ctx, BootSector(), volumes)
}

func (h *Host) writeBoot(ctx context.Context, boot []byte, volumes []Volume) error {
	return h.withActive(ctx, boot, volumes, func(script *strings.Builder) {
		for _, v := range volumes {
			fmt.Fprintf(script, "dd if=\"$boot\" of=%s bs=4096 oflag=direct conv=sync,notrunc status=none\n", Quote(v.Path()))
		}
	})
}

// MakeChain makes a qcow2 chain of 16 MiB on inactive volumes, lowest first: each further
// one gets the one before as its backing file. The lowest holds the boot sector.
func (h *Host) MakeChain(ctx context.Context, volumes ...Volume) error {
	return h.withActive(ctx, calmBootSector(), volumes, func(script *strings.Builder) {
		for i, v := range volumes {
			if i == 0 {
				fmt.Fprintf(script, "qemu-img create -q -f qcow2 %[1]s 16M\n"+
					"qemu-io -f qcow2 -c \"write -q -s $boot 0 512\" %[1]s\n", Quote(v.Path()))
				continue
			}
			fmt.Fprintf(script, "qemu-img create -q -f qcow2 -F qcow2 -b %s %s\n", Quote(volumes[i-1].Path()), Quote(v.Path()))
		}
	})
}

// withActive runs a script in which the volumes are active and $boot is a file with the
// boot sector.
func (h *Host) withActive(ctx context.Context, boot []byte, volumes []Volume, write func(*strings.Builder)) error {
	var names []string
	for _, v := range volumes {
		names = append(names, Quote(v.Full()))
	}
	list := strings.Join(names, " ")
	var script strings.Builder
	fmt.Fprintf(&script, "set -e\nboot=$(mktemp)\nbase64 -d >\"$boot\" <<<%s\n"+
		"lvchange -aey %s || { sleep 10; lvchange -aey %[2]s; }\n"+ // LVM does not wait for another host's VG lock
		"trap 'rm $boot; lvchange -an %[2]s' EXIT\n", base64.StdEncoding.EncodeToString(boot), list)
	write(&script)
	r, err := h.RunInput(ctx, "bash -s", strings.NewReader(script.String()))
	if err == nil && r.Exit != 0 {
		err = fmt.Errorf("cannot prepare %s on %s: %s", list, h.Name, r.Output())
	}
	return err
}

// WriteDisk fills a part of a running guest's disk number n with one byte value, as the
// guest would, and flushes it. Offset and length in bytes.
func (h *Host) WriteDisk(ctx context.Context, guest string, n int, pattern byte, offset, length int64) error {
	return h.WriteDevice(ctx, WriteCommands(guest, "virtio", fmt.Sprint("virtio-disk", n), pattern, offset, length))
}

// WriteCommands returns the virsh commands that write to the disk with an alias, and flush it.
func WriteCommands(guest, bus, alias string, pattern byte, offset, length int64) string {
	if bus == "virtio" {
		alias = "/machine/peripheral/" + alias + "/virtio-backend"
	}
	monitor := fmt.Sprintf("qemu-monitor-command %s --hmp 'qemu-io -d %s", guest, alias)
	return fmt.Sprintf(`%s "write -P %#x %d %d"'; %[1]s flush'`, monitor, pattern, offset, length)
}

// WriteDevice runs the results of WriteCommands. The monitor reports a failure as text, and virsh still exits with 0.
func (h *Host) WriteDevice(ctx context.Context, commands ...string) error {
	r, err := h.Virsh(ctx, strings.Join(commands, "; "))
	if err == nil && r.Output() != "" {
		err = fmt.Errorf("%s on %s: %s", commands, h.Name, r.Output())
	}
	return err
}

// CheckDisk reads a part of an active volume, whose format is "raw" or "qcow2", and fails
// if it does not hold that one byte value. A guest may be using it.
func (h *Host) CheckDisk(ctx context.Context, v Volume, format string, pattern byte, offset, length int64) error {
	r, err := h.Run(ctx, fmt.Sprintf("qemu-io -r -U -t none -f %s -c 'read -P %#x %d %d' %s", format, pattern, offset, length, Quote(v.Path())))
	if err != nil {
		return err
	}
	if r.Exit != 0 || !strings.Contains(r.Stdout, "read ") || strings.Contains(r.Output(), "failed") {
		return fmt.Errorf("%s on %s does not hold %#x at %d: %s", v.Full(), h.Name, pattern, offset, r.Output())
	}
	return nil
}

// readCounter returns a command that prints the counter's 512 bytes, whatever the device's sector size.
func readCounter(path string) string {
	return "dd if=" + Quote(path) + " bs=4096 count=1 iflag=direct status=none | dd bs=512 skip=1 count=1 status=none"
}

// Counter reads the counter that a guest with the boot sector keeps on a raw volume, from
// the host where it is active.
func (h *Host) Counter(ctx context.Context, v Volume) (uint32, error) {
	out, err := h.Must(ctx, readCounter(v.Path())+" | base64 -w0")
	if err != nil {
		return 0, err
	}
	sector, err := base64.StdEncoding.DecodeString(strings.TrimSpace(out))
	if err != nil {
		return 0, fmt.Errorf("cannot read the counter of %s: %w", v.Full(), err)
	}
	return parseCounter(sector)
}

// AllWritten fails if one of the newest writes of a guest with the boot sector is not on its raw volume:
// about a minute of them. It must be active on this host; the guest may be writing.
func (h *Host) AllWritten(ctx context.Context, v Volume) error {
	return h.AllWrittenTo(ctx, v.Path())
}

// AllWrittenTo is AllWritten for a raw image at any path.
func (h *Host) AllWrittenTo(ctx context.Context, path string) error {
	out, err := h.Must(ctx, fmt.Sprintf("{ %s; dd if=%s bs=%d skip=1 count=1 iflag=direct status=none; } | od -An -v -tu4 -w512 | awk '{print $3, $4}'",
		readCounter(path), Quote(path), ringSize*sectorSize))
	if err != nil {
		return err
	}
	var counters, began []uint32
	for line := range strings.Lines(out) {
		var n, first uint32
		if _, err := fmt.Sscan(line, &n, &first); err != nil {
			return fmt.Errorf("cannot read the counters of %s: %w", path, err)
		}
		counters, began = append(counters, n), append(began, first)
	}
	if len(counters) == 0 {
		return fmt.Errorf("cannot read the counters of %s", path)
	}
	if err := parseRing(counters[1:], counters[0], began[0]); err != nil {
		return fmt.Errorf("%s on %s: %w", path, h.Name, err)
	}
	return nil
}
