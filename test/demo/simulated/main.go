// Command simulated is virtlvmd for the hosts of the web demo. It runs jobs without systemd.
//
// It lacks the daemon's own job steps, which would write to this machine's /dev.
package main

import (
	"fmt"
	"os"
	"path/filepath"

	"virtlvm/internal/command/job/jobtest"
	"virtlvm/internal/daemon"
)

func main() {
	if len(os.Args) != 3 || os.Args[1] != "-config" {
		fmt.Fprintln(os.Stderr, "the simulated hosts cannot process disk contents")
		os.Exit(2)
	}
	config := os.Args[2]
	err := daemon.Run(config, daemon.Platform{
		Units:      jobtest.Processes{Dir: filepath.Join(filepath.Dir(config), "run/units")},
		LibvirtURI: func(host string) string { return "qemu+ssh://" + host + "/system" },
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "virtlvmd:", err)
		os.Exit(1)
	}
}
