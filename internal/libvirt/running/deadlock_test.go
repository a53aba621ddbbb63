package running

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOnlyADeadlockedForkOfLibvirtIsKilled(t *testing.T) {
	libvirtd := []string{"/usr/sbin/libvirtd", "--timeout", "120"}
	for name, tt := range map[string]struct {
		argv    []string
		waitsIn string
		threads int
		ticks   int // of a process that is running
		killed  bool
	}{
		"deadlocked":             {libvirtd, "futex_wait", 1, 0, true},
		"waits for the gate":     {libvirtd, "do_sys_poll", 1, 0, false},
		"spins":                  {libvirtd, "0", 1, spinTicks, true},
		"is busy with the start": {libvirtd, "0", 1, 5, false},
		"a busy QEMU":            {qemuArgs("vm1", uuid1), "0", 1, spinTicks, false},
		"the daemon itself":      {libvirtd, "futex_wait", 2, 0, false},
		"QEMU":                   {qemuArgs("vm1", uuid1), "futex_wait", 1, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			victim := exec.CommandContext(t.Context(), "sleep", "3600")
			require.NoError(t, victim.Start())
			pid := victim.Process.Pid
			h := newHost(t)
			h.process(pid, "S", 4711, tt.argv...)
			dir := filepath.Join(h.proc, strconv.Itoa(pid))
			require.NoError(t, os.WriteFile(filepath.Join(dir, "wchan"), []byte(tt.waitsIn), 0o600))
			if tt.ticks > 0 {
				stat := fmt.Sprintf("%d (libvirtd) R 1 1 1 0 -1 0 0 0 0 0 %d 0 0 0 20 0 1 0 4711 0 0\n", pid, tt.ticks)
				require.NoError(t, os.WriteFile(filepath.Join(dir, "stat"), []byte(stat), 0o600))
			}
			for i := range tt.threads {
				require.NoError(t, os.MkdirAll(filepath.Join(dir, "task", strconv.Itoa(pid+i)), 0o700))
			}
			status := h.status("state='running' reason='restored' pid='3600'", "state='paused' reason='starting up' pid='"+strconv.Itoa(pid)+"'")
			require.NoError(t, os.WriteFile(filepath.Join(h.run, "vm1.xml"), []byte(status), 0o600))

			d := Deadlocks{Observer: h.Observer}
			guests, err := d.Break(time.Now())
			require.NoError(t, err)
			require.Empty(t, guests, "at first sight")
			guests, err = d.Break(time.Now().Add(deadlockPatience))
			require.NoError(t, err)
			require.Equal(t, tt.killed, len(guests) > 0)
			if tt.killed {
				assert.EqualError(t, victim.Wait(), "signal: killed")
			}
		})
	}
}
