// Command virtlvmd is the per-host daemon. It decides hook calls, runs all LVM commands and maintains
// the journal. See virtlvmd(8).
package main

import (
	"flag"
	"fmt"
	"os"
	"runtime/debug"

	"virtlvm/internal/base/version"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/config"
	"virtlvm/internal/daemon"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == step.Flag {
		os.Exit(step.Main(os.Args[2:]))
	}
	path := flag.String("config", config.DefaultPath, "configuration `file`")
	showVersion := flag.Bool("version", false, "print the version and exit")
	check := flag.Bool("check", false, "run the checks of 'virtlvm check', print the report as JSON and exit")
	flag.Parse()
	if *showVersion {
		fmt.Printf("virtlvmd %s (%s)\n", version.Version, version.Commit)
		return
	}
	if os.Getenv("GOGC") == "" { // the daemon is mostly idle, and the host's memory is for guests
		debug.SetGCPercent(40)
	}
	run := func() error { return daemon.Run(*path, daemon.Platform{}) }
	if *check {
		run = func() error { return daemon.Check(*path, os.Stdout) }
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "virtlvmd:", err)
		os.Exit(1)
	}
}
