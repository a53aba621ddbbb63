package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// session is virtlvm running on a pseudo-terminal.
type session struct {
	cmd      *exec.Cmd
	keyboard io.Writer
	screen   *bufio.Reader
}

func onTerminal(t *testing.T, width uint16, command string, redirect ...func(*exec.Cmd)) session {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = master.Close() })
	fd := int(master.Fd())
	require.NoError(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	require.NoError(t, unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: width}))
	n, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	require.NoError(t, err)
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "virtlvm", strings.Fields(command)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 2}
	for _, f := range redirect {
		f(cmd)
	}
	require.NoError(t, cmd.Start())
	require.NoError(t, tty.Close())
	return session{cmd, master, bufio.NewReader(master)}
}

// answer waits for a question, types keys and returns the question.
func (s session) answer(t *testing.T, keys string) string {
	t.Helper()
	question, err := s.screen.ReadString(']')
	require.NoError(t, err, question)
	_, err = io.WriteString(s.keyboard, keys)
	require.NoError(t, err)
	return question
}

// wait returns the exit code and the remaining output.
func (s session) wait() (int, string) {
	out, _ := io.ReadAll(s.screen) // ends with EIO
	_ = s.cmd.Wait()
	return s.cmd.ProcessState.ExitCode(), string(out)
}

func isSubmission(request string) bool {
	return strings.HasPrefix(request, "POST") && !strings.Contains(request, api.RouteCommandPlan)
}

func TestDestructiveCommandsAsk(t *testing.T) {
	f := newFakeCluster(t)
	ends := func(s session, submitted bool) {
		t.Helper()
		code, out := s.wait()
		assert.Equal(t, submitted, code == api.ExitOK, "%v: %s", s.cmd.Args, out)
		assert.Equal(t, !submitted, strings.Contains(out, "was not changed"), out)
		assert.Equal(t, submitted, isSubmission(f.lastRequest()), s.cmd.Args)
	}
	for command, question := range map[string]string{
		"volume delete /dev/mapper/vg-a":        "Delete volume vg/a?",
		"volume erase vg/a":                     "Erase volume vg/a",
		"guest reset-state vm1 --tpm":           "Delete the TPM state of guest vm1",
		"volume resize vg/a --size 1g --shrink": "Shrink volume vg/a to 1.00 GiB?",
		"volume copy vg/a vg/b --overwrite":     "Overwrite volume vg/b",
	} {
		command += " --detach"
		s := onTerminal(t, 80, command)
		assert.Contains(t, s.answer(t, "n\n"), question)
		ends(s, false)
		ends(onTerminal(t, 80, command+" --yes"), true)
	}
	const remove = "volume delete vg/a --detach"
	for keys, accepted := range map[string]bool{"y\n": true, " YES \n": true, "\n": false, "yup\n": false, "\x03": false, "\x04": false} {
		s := onTerminal(t, 80, remove)
		s.answer(t, keys)
		ends(s, accepted)
	}
	ends(onTerminal(t, 80, remove+" -y"), true)
	ends(onTerminal(t, 80, remove, func(c *exec.Cmd) { c.Stdin = nil }), true)
	ends(onTerminal(t, 80, remove, func(c *exec.Cmd) { c.Stdout = nil }), true)
	ends(onTerminal(t, 80, "volume resize vg/a --size +1G --shrink --detach"), true)
}

func TestRefusedCommandAsksNothing(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteCommandPlan, api.NewError(api.KindNotFound, "there is no such thing"))
	for _, command := range []string{"volume delete vg/a", "snapshot revert vm1 one", "snapshot delete vm1 one", "guest delete vm1"} {
		code, out := onTerminal(t, 80, command).wait()
		assert.Equal(t, api.ExitNotFound, code, command)
		assert.NotContains(t, out, "[y/N]", command)
	}
}

func TestOverviewFitsOnOneScreen(t *testing.T) {
	_, out := onTerminal(t, 80, "--help").wait()
	assert.LessOrEqual(t, strings.Count(out, "\n"), 24, out)
}

func TestGuestDeleteSubmitsWhatWasConfirmed(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteCommandPlan, api.CommandPlan{Kind: api.KindGuestDelete, Digest: "abc", Volumes: []api.PlannedVolume{
		{Volume: "vg/a", Disk: "vda", Tier: api.TierDelete, Reason: "disk"},
		{Volume: "vg/iso", Disk: "sda", Tier: api.TierStays, Reason: "it is a template"},
	}})
	const remove = "guest delete vm1 --detach"
	s := onTerminal(t, 80, remove)
	assert.Regexp(t, `(?s)vg/a +vda +delete.*vg/iso +sda +keep +it is a template.*Delete guest vm1\?`, s.answer(t, "n\n"))
	_, out := s.wait()
	assert.Contains(t, out, "was not changed")
	assert.False(t, isSubmission(f.lastRequest()))

	s = onTerminal(t, 80, remove)
	s.answer(t, "y\n")
	s.wait()
	assert.Contains(t, f.lastRequest(), `"confirmed":"abc"`)

	onTerminal(t, 80, remove+" --yes --keep-volumes").wait()
	assert.Contains(t, f.lastRequest(), `{"guest":"vm1","keep_volumes":true}`)
}

func TestFixAsksForEachRepair(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteCheck, json.RawMessage(`[{"results": [{"state": "WARN", "repairs": [{"id": "a"}, {"id": "b"}]}]}]`))
	s := onTerminal(t, 80, "check --fix")
	s.answer(t, "n\ny\n")
	_, out := s.wait()
	assert.Regexp(t, `(?s)skipped.*done \(command`, out)
}

func TestOutputFitsTheTerminal(t *testing.T) {
	newFakeCluster(t)
	for _, command := range []string{
		"status", "check", "guest list", "guest show vm1", "volumes", "volume show vg/a", "lock list",
		"host list", "host show kvm-b", "command list", "command show 7", "help", "help volume move",
	} {
		for _, width := range []uint16{40, 80} {
			_, out := onTerminal(t, width, command).wait()
			assert.Regexp(t, "END|OPTIONS:", out, "nothing is cut off")
			for text := range strings.SplitSeq(out, "\r\n") {
				assert.LessOrEqual(t, len(text), int(width), "%s: %s", command, text)
			}
		}
	}
}
