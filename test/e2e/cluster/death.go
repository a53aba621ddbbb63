package cluster

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// console returns what a machine has printed from an offset on.
func (m *machine) console(from int) string {
	text, _ := os.ReadFile(m.path("console")) // it does not exist before the first boot
	return string(text[min(from, len(text)):])
}

// lastOutput returns the end of the console and of the emulator's log.
func (m *machine) lastOutput() string {
	log, _ := os.ReadFile(m.path("qemu.log"))
	lines := strings.SplitAfter(m.console(0)+string(log), "\n")
	return strings.Join(lines[max(0, len(lines)-60):], "")
}

// awaitCrash waits for the end of a machine whose console output begins at an offset. It returns an error if its kernel
// has panicked or its emulator has failed. A panic does not always end User-Mode Linux.
func (m *machine) awaitCrash(process *child, from int) error {
	for {
		ended := process.wait(time.Second)
		switch {
		case process.stopped.Load():
			return nil
		case strings.Contains(m.console(from), "Kernel panic"):
			_ = process.kill() // Cluster.Close tries again
			return fmt.Errorf("its kernel has panicked:\n%s", m.lastOutput())
		case ended && !process.cmd.ProcessState.Success():
			return fmt.Errorf("its emulator has ended (%s):\n%s", process.cmd.ProcessState, m.lastOutput())
		case ended:
			return nil
		}
	}
}
