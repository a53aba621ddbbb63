package rig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
)

// Program stands in for programs in units.
func (r *Rig) Program(h *cluster.Host) func(context.Context, []string, io.Writer, io.Writer) int {
	return func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
		if argv[0] == "virtlvmd" {
			return r.jobStep(ctx, h, argv[2:], stdout, stderr)
		}
		if (argv[0] == "qemu-img" || argv[0] == "qemu-io") && r.Images != nil {
			return r.Images.exec(argv, stdout, stderr)
		}
		if argv[0] == "pvmove" {
			require.NoError(r.T, arrayPort{&r.Array, h, r.Cluster, &Killer{}}.Run(ctx, argv...))
			return 0
		}
		if argv[0] == "systemd-analyze" {
			code, err := new(hostfile.FS).Run(context.Background(), nil, argv, stdout, stderr)
			require.NoError(r.T, err)
			return code
		}
		if argv[0] == "qemu-storage-daemon" {
			return storageDaemon(ctx, h, argv, stderr)
		}
		if argv[0] != "virsh" {
			return h.LVM.Exec(ctx, argv, stdout, stderr)
		}
		if slices.Contains(argv, "--domain") {
			return r.power(ctx, h, argv, stderr)
		}
		// virsh -c qemu:///system migrate OPTIONS UUID qemu+ssh://HOST/system?...
		uri := argv[len(argv)-1]
		to, _, _ := strings.Cut(strings.TrimPrefix(uri, "qemu+ssh://"), "/")
		dst := r.Cluster.Hosts[to]
		o := fakevirt.MigrateOptions{Persistent: slices.Contains(argv, "--persistent"), UndefineSource: slices.Contains(argv,
			"--undefinesource"), Offline: slices.Contains(argv, "--offline"), Step: r.Step}
		err := fmt.Errorf("no host %q in %q", to, uri)
		if dst != nil {
			err = fakevirt.Migrate(ctx, h.Virt, dst.Virt, NameOf(h, argv[len(argv)-2]), o.WithStorage(argv))
		}
		if err == nil {
			return 0
		}
		text := "error: " + err.Error() + "\n"
		if e, ok := errors.AsType[*fakevirt.Error](err); ok {
			text = e.Virsh()
		}
		_, _ = io.WriteString(stderr, text)
		return 1
	}
}

// storageDaemon runs the real program on the files behind the active devices of a host.
func storageDaemon(ctx context.Context, h *cluster.Host, argv []string, stderr io.Writer) int {
	code, _ := new(hostfile.FS).Run(ctx, nil, onFiles(h, argv), io.Discard, stderr) // it ends by cancellation
	return code
}

// onFiles replaces the devices in the arguments of qemu-storage-daemon with the files behind them.
func onFiles(h *cluster.Host, argv []string) (args []string) {
	for _, arg := range argv {
		args = append(args, strings.NewReplacer("host_device", "file", `"direct":true`, `"direct":false`, `"/dev/vg_`,
			`"`+h.Dir+"/dev/vg_").Replace(arg))
	}
	return args
}

// power stands in for: virsh -c URI start|shutdown|destroy --domain GUEST. A guest named "deaf" ignores a shutdown.
func (r *Rig) power(ctx context.Context, h *cluster.Host, argv []string, stderr io.Writer) int {
	if host, remote := strings.CutPrefix(argv[2], "qemu+ssh://"); remote {
		h = r.Cluster.Hosts[strings.TrimSuffix(host, "/system")]
	}
	name := argv[5]
	if byUUID := NameOf(h, name); byUUID != "" {
		name = byUUID
	}
	if name == "deaf" && argv[3] == "shutdown" {
		return 0
	}
	do := map[string]func(context.Context, string) error{"start": h.Virt.Start, "shutdown": h.Virt.Shutdown, "destroy": h.Virt.Destroy}
	if err := do[argv[3]](ctx, name); err != nil {
		_, _ = fmt.Fprintln(stderr, "error:", err)
		return 1
	}
	return 0
}
