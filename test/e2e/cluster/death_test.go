package cluster

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAwaitCrash(t *testing.T) {
	const earlierBoot = "Kernel panic - in an earlier boot\n"
	for name, tt := range map[string]struct {
		script, want string
		killed       bool
	}{
		"panic that hangs": {script: `echo 'Kernel panic - errno = 14' >>"$0"; exec sleep 600`, want: "errno = 14"},
		"emulator fails":   {script: `echo last line >>"$0"; exit 3`, want: "last line"},
		"reboot":           {script: "true"},
		"power cut":        {script: "exec sleep 600", killed: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := &machine{dir: t.TempDir()}
			require.NoError(t, os.WriteFile(m.path("console"), []byte(earlierBoot), 0o600))
			process, err := newLauncher().start(exec.Command("sh", "-c", tt.script, m.path("console")))
			require.NoError(t, err)
			if tt.killed {
				require.NoError(t, process.kill())
			}
			if err := m.awaitCrash(process, len(earlierBoot)); tt.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tt.want)
			}
			require.True(t, process.ended())
		})
	}
}
