// Package diagnostics collects the files of one host for a bug report. It reads only what it lists, so keys, seeds, guest
// state and notification settings are never opened. It takes no lock, and works without the daemon or the SAN.
package diagnostics

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

const (
	// Timeout bounds the program behind one file.
	Timeout = 90 * time.Second
	// MaxSize is the size limit of a file, in bytes. The end of a longer one is kept.
	MaxSize = 12 << 20
)

// Host is the machine whose files are collected.
type Host struct {
	Runner run.Runner
	// RunDir has the daemon's sockets. Definitions and Running are libvirt's directories of XML files.
	Config, RunDir, Definitions, Running string
	// Metadata returns the paths of LVM's newest copies of each VG's metadata. It is optional.
	Metadata func(context.Context) ([]string, error)
}

type source func(context.Context) string

func (h Host) sources() map[string]source {
	// The read-only socket shows no definition or secret. Root may read the history there.
	query := func(args string) source { return h.query(api.ReadOnlySocketPath, args) }
	log := func(args string) source {
		return h.program(strings.Fields("journalctl --no-pager --output=short-iso-precise --since=-7d --lines=20000 " + args)...)
	}
	tool := func(line string) source { return h.program(strings.Fields(line)...) }
	lvm := func(line string) source { return tool("lvm " + line + " --shared --foreign --nolocking") }
	return map[string]source{
		"version.json":  query("version"),
		"status.json":   query("status"),
		"hosts.json":    query("host list"),
		"guests.json":   query("guest list --cluster"),
		"ha.json":       query("ha status"),
		"volumes.json":  query("volume list"),
		"vgs.json":      query("vg list"),
		"locks.json":    query("lock list"),
		"backups.json":  query("backup status"),
		"commands.json": query("command list --limit 1000"),
		"events.json":   query("events --limit 1000"),
		"hooks.json":    query("hooks --limit 1000"),
		"selftest.json": query("selftest --last"),
		"check.json":    h.query(api.SocketPath, "check"),

		"virtlvmd.log": log("--unit=virtlvmd"),
		"locking.log":  log("--unit=sanlock --unit=wdmd --unit=lvmlockd --unit=lvmlocks --unit=dlm"),
		"libvirt.log":  log("--unit=libvirtd --unit=virtqemud --unit=virtstoraged --unit=virtsecretd --unit=virtnetworkd"),
		"kernel.log":   log("_TRANSPORT=kernel"),

		"lvs.txt":        lvm("lvs --all -o +lv_tags,lv_uuid,lv_lockargs,devices"),
		"pvs.txt":        lvm("pvs -o +pv_uuid,vg_tags,vg_lock_type,vg_mda_free"),
		"lvm.conf.txt":   tool("lvm config --typeconfig diff"),
		"lvmlockd.txt":   tool("lvmlockctl --info"),
		"sanlock.txt":    tool("sanlock client status -D"),
		"devices.txt":    tool("dmsetup info --columns"),
		"tables.txt":     tool("dmsetup table"),
		"multipath.txt":  tool("multipath -l"),
		"kernel.txt":     tool("uname -a"),
		"libvirt.txt":    tool("virsh --readonly --connect qemu:///system version --daemon"),
		"os-release.txt": file("/etc/os-release"),
		"virtlvm.toml":   file(h.Config),

		"defined-guests.xml": guests(h.Definitions),
		"running-guests.xml": guests(h.Running),
	}
}

// Part answers api.RouteReport for this host. A source that fails is described in its file.
func (h Host) Part(ctx context.Context, name string) (api.ReportPart, error) {
	all := h.sources()
	if h.Metadata != nil && all[name] == nil {
		maps.Copy(all, h.metadata(ctx))
	}
	if name == "" {
		return api.ReportPart{Files: slices.Sorted(maps.Keys(all))}, nil
	}
	if all[name] == nil {
		return api.ReportPart{}, api.Errorf(api.KindBadRequest, "a report has no file %q; omit the file to list them", name)
	}
	text := redact(all[name](ctx))
	if len(text) > MaxSize {
		const note = "(the beginning was omitted)\n"
		text = note + text[len(text)-MaxSize+len(note):]
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write([]byte(text)) //nolint:errcheck // it writes to memory
	err := w.Close()
	return api.ReportPart{Content: packed.Bytes()}, err
}

func (h Host) query(socket, args string) source {
	return h.program(append([]string{"virtlvm", "--json", "--socket", filepath.Join(h.RunDir, filepath.Base(socket))}, strings.Fields(args)...)...)
}

func (h Host) program(argv ...string) source {
	return func(ctx context.Context) string {
		res, err := h.Runner.Run(ctx, run.Cmd{Name: argv[0], Args: argv[1:], Timeout: Timeout})
		text := string(res.Stdout) + string(res.Stderr)
		if err != nil && (text == "" || res.ExitCode < 0) { // an exit code may only mean that the program has found problems
			text += err.Error() + "\n"
		}
		return text
	}
}

func file(path string) source {
	return func(context.Context) string {
		text, err := os.ReadFile(path)
		if err != nil {
			return err.Error() + "\n"
		}
		return string(text)
	}
}

func guests(dir string) source {
	return func(ctx context.Context) string {
		var all strings.Builder
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err.Error() + "\n"
		}
		for _, entry := range entries {
			if filepath.Ext(entry.Name()) == ".xml" {
				fmt.Fprintf(&all, "<!-- %s -->\n%s\n", entry.Name(), redactXML(file(filepath.Join(dir, entry.Name()))(ctx)))
			}
		}
		return all.String()
	}
}
