package main

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"

	"virtlvm/internal/api"
	runner "virtlvm/internal/base/run"
	"virtlvm/internal/client"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/lockdriver"
	"virtlvm/internal/san/lvm"
	"virtlvm/test/fakevirt"
)

// gateOf returns the gate of a host with the layout of test/demo/stage.sh. Its state is in files, so each fakevirt
// process can have its own.
func gateOf(o fakevirt.Options) (g *gate.Gate, enabled bool, err error) {
	root := cmp.Or(o.Root, o.Dir)
	if root == "" { // fakevirt.New reports it
		return nil, false, nil
	}
	driver, err := lockdriver.Read(os.DirFS(root))
	if err != nil || !driver.Gate {
		return nil, false, err
	}
	runDir := filepath.Join(root, "run")
	tools := runner.NewExec(runner.ExecOptions{Dirs: []string{filepath.Join(root, "bin")}, OutDir: runDir})
	return &gate.Gate{
		Store:     gate.StoreIn(runDir),
		StatusDir: filepath.Join(runDir, "libvirt/qemu"),
		Resolver:  &domain.Resolver{Root: root},
		LVM:       lvm.New(tools, filepath.Join(root, "sys")),
		QEMU:      fakevirt.ImageLocks{},
		Runner:    tools,
		Ask: func(ctx context.Context, call api.HookCall) (api.HookVerdict, error) {
			c := client.New(client.Options{Socket: filepath.Join(runDir, "virtlvm.sock")})
			defer c.Close()
			return c.Hook(ctx, call)
		},
		BreakGlass: func() bool {
			_, err := os.Lstat(filepath.Join(root, "etc/break-glass"))
			return err == nil
		},
		Log: slog.New(slog.DiscardHandler),
	}, true, nil
}

// serve answers on the sockets of libvirt and of the gate, until either fails or ctx ends.
func (c *cli) serve(ctx context.Context) error {
	g, enabled, err := gateOf(c.options)
	if err != nil {
		return err
	}
	if !enabled {
		return c.host.Serve(ctx)
	}
	var config net.ListenConfig
	listener, err := config.Listen(ctx, "unix", filepath.Join(g.Resolver.Root, gate.SocketPath))
	if err != nil {
		return err
	}
	defer listener.Close()
	ended := make(chan error, 2)
	go func() { ended <- g.Serve(ctx, listener) }()
	go func() { ended <- c.host.Serve(ctx) }()
	return <-ended
}
