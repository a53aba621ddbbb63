package main

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"virtlvm/test/fakevirt"
)

const processors = 32

// simulateLoad keeps the kernel's counters in a host's root advancing.
func simulateLoad(root string) {
	for now := range time.Tick(250 * time.Millisecond) {
		counter := func(name string, scale float64) int64 { return fakevirt.Counter(name+filepath.Base(root), scale, now) }
		stat := fmt.Sprintln("cpu", counter("ticks", 50*processors))
		for i := range processors {
			stat += fmt.Sprintf("cpu%d 0\n", i)
		}
		files := map[string]string{
			"proc/stat":      stat,
			"proc/diskstats": fmt.Sprintln("254 16 vdb 0 0", counter("read", 1e5), "0 0 0", counter("written", 4e4)),
			"proc/net/dev":   fmt.Sprintln("eth0:", counter("received", 8e6), "0 0 0 0 0 0 0", counter("sent", 12e6)),
		}
		guests, _ := filepath.Glob(filepath.Join(root, "proc/*/cgroup"))
		for _, guest := range guests {
			pid := filepath.Base(filepath.Dir(guest))
			files["sys/fs/cgroup/"+pid+"/cpu.stat"] = fmt.Sprintln("usage_usec", counter(pid, 6e5))
		}
		for name, text := range files {
			path := filepath.Join(root, name)
			for _, dir := range []string{"sys/fs", "sys/fs/cgroup", filepath.Dir(name)} {
				_ = os.Mkdir(filepath.Join(root, dir), 0o700) // unlike MkdirAll, it does not recreate the root of a demo that has ended
			}
			if os.WriteFile(path+".new", []byte(text), 0o600) == nil {
				_ = os.Rename(path+".new", path) // the demo may be ending
			}
		}
	}
}
