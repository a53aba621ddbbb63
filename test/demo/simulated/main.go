// Command simulated is virtlvmd for the hosts of the web demo. It runs jobs without systemd, on the files behind the
// simulated devices.
//
//	simulated -config FILE         the daemon; the file is in the host's root
//	simulated -job-step NAME JSON  a step of a job
//	simulated -tool PROGRAM ARG... a real QEMU tool
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"virtlvm/internal/command/shared/job/jobtest"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/daemon"
	"virtlvm/internal/disk/hostfile"
)

// rootVariable tells steps and tools their host.
const rootVariable = "SIMULATED_ROOT"

func main() { os.Exit(run(os.Args[1:], os.Getenv(rootVariable))) }

func run(args []string, root string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	switch {
	case len(args) == 2 && args[0] == "-config":
		return serve(args[1])
	case len(args) < 2 || root == "":
	case args[0] == "-tool":
		return runTool(ctx, root, args[1:])
	case args[0] == step.Flag:
		return step.Host{
			Libvirt: &qemu{root: root}, Secrets: &qemu{root: root}, Devices: devices{root}, Files: &hostfile.FS{Exec: devices{root}.exec},
			Sleep: func(context.Context, time.Duration) bool { return true }, Stdout: os.Stdout, Stderr: os.Stderr,
		}.Run(ctx, args[1:])
	}
	fmt.Fprintln(os.Stderr, "simulated: invalid arguments; run 'make demo-web'")
	return 2
}

func serve(config string) int {
	root := filepath.Dir(config)
	go simulateLoad(root)
	err := daemon.Run(config, daemon.Platform{
		Units:      jobtest.Processes{Dir: filepath.Join(root, "run/units"), Env: []string{rootVariable + "=" + root}},
		Exec:       devices{root}.exec,
		LibvirtURI: func(host string) string { return "qemu+ssh://" + host + "/system" },
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "virtlvmd:", err)
		return 1
	}
	return 0
}
