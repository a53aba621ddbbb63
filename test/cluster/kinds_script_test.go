package cluster

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// script stands in for the scripts of jobs, by their $0; tests of internal/kinds run the real
// ones.
func (r *rig) script(ctx context.Context, h *Host, name string, args []string, stdout, stderr io.Writer) int {
	switch name {
	case "virtlvm-zero":
		return zero(ctx, h, args, stdout, stderr)
	case "virtlvm-backup":
		if r.images != nil {
			return r.images.backup(args[1])
		}
		return r.backup(ctx, h, args, stdout, stderr)
	case "virtlvm-same":
		return same(h, args, stderr)
	}
	_, _ = fmt.Fprintln(stderr, "no script", name)
	return 127
}

// zero is zeroScript without a pace.
func zero(ctx context.Context, h *Host, args []string, stdout, stderr io.Writer) int {
	var n [3]int64
	for i := range n {
		n[i], _ = strconv.ParseInt(args[i+1], 10, 64)
	}
	at, size, step := n[0], n[1], n[2]
	for at < size {
		length := min(step, size-at)
		argv := []string{"blkdiscard", "--zeroout", "--offset", strconv.FormatInt(at, 10), "--length", strconv.FormatInt(length, 10), args[0]}
		if code := h.LVM.Exec(ctx, argv, stdout, stderr); code != 0 {
			return code
		}
		at += length
		_, _ = fmt.Fprintln(stdout, at)
	}
	if args[7] == "1" {
		return h.LVM.Exec(ctx, []string{"blkdiscard", args[0]}, stdout, stderr)
	}
	return 0
}

// same is sameScript.
func same(h *Host, args []string, stderr io.Writer) int {
	devices, err := h.LVM.Devices()
	for ; err == nil && len(args) > 1; args = args[2:] {
		name := strings.ReplaceAll(strings.TrimPrefix(args[0], "/dev/"), "/", "-") // no name has a dash here
		if !slices.ContainsFunc(devices, func(d san.Device) bool { return d.Name == name && d.UUID == args[1] }) {
			err = fmt.Errorf("%s is another volume now", args[0])
		}
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

// backup is backupScript.
func (r *rig) backup(ctx context.Context, h *Host, args []string, stdout, stderr io.Writer) int {
	var doc struct {
		Disk struct {
			Name   string `xml:"name,attr"`
			Driver struct {
				Type string `xml:"type,attr"`
			} `xml:"driver"`
			Target struct {
				Dev  string `xml:"dev,attr"`
				File string `xml:"file,attr"`
			} `xml:"target"`
		} `xml:"disks>disk"`
	}
	name := nameOf(h, args[0])
	err := xml.Unmarshal([]byte(args[1]), &doc)
	if args[2] == "1" {
		_, _ = fmt.Fprintln(stdout, "frozen")
	}
	to, offset := doc.Disk.Target.File, int64(0)
	if dev, ok := strings.CutPrefix(doc.Disk.Target.Dev, "/dev/"); ok {
		to = filepath.Join(h.LVM.DevDir(), dev)
	}
	if doc.Disk.Driver.Type == "qcow2" {
		offset = 1 << 20
	}
	if err == nil {
		err = h.Virt.BackupBegin(ctx, name, doc.Disk.Name, to, offset, doc.Disk.Target.Dev)
	}
	if args[2] == "1" && !r.staysFrozen {
		_, _ = fmt.Fprintln(stdout, "thawed")
	}
	if err == nil {
		if r.duringBackup != nil {
			err = r.duringBackup(ctx)
		}
		err = errors.Join(err, h.Virt.BackupEnd(context.WithoutCancel(ctx), name, doc.Disk.Target.Dev))
	}
	switch {
	case ctx.Err() != nil:
		return 143
	case err != nil:
		var e *fakevirt.Error
		text := err.Error()
		if errors.As(err, &e) {
			text = strings.TrimSpace(e.Virsh())
		}
		_, _ = fmt.Fprintln(stderr, text)
		return 1
	}
	return 0
}
