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
	ends(onTerminal(t, 80, "volume resize vg/a --size +1G --shrink --detach"), true)
}

func TestQuestionReachesTheTerminalBesideAPipe(t *testing.T) {
	f := newFakeCluster(t)
	lost := []api.PlannedLoss{{Object: "volume vg/a", What: "all its data"}}
	f.respond(api.RouteCommandPlan, api.CommandPlan{Host: "kvm-a", Digest: "kvm-a:1", Losses: lost})
	for keys, accepted := range map[string]bool{"n\n": false, "y\n": true} {
		var piped strings.Builder
		s := onTerminal(t, 80, "volume delete vg/a --detach --json", func(c *exec.Cmd) { c.Stdout = &piped })
		assert.Regexp(t, `(?s)lost: volume vg/a: all its data.*Delete volume vg/a\?`, s.answer(t, keys))
		s.wait()
		assert.Equal(t, accepted, isSubmission(f.lastRequest()))
		assert.Equal(t, accepted, json.Valid([]byte(piped.String())), piped.String())
	}
}

func TestEveryQuestionBindsItsPlan(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteCommandPlan, api.CommandPlan{
		Host: "kvm-a", Digest: "kvm-a:1", Guests: []api.PlannedGuest{{Guest: "vm1"}}, Backups: []api.PlannedBackup{{ID: "b1"}},
		Volumes: []api.PlannedVolume{{Volume: "vg/a", Tier: api.TierDelete}},
	})
	for _, command := range []string{
		"volume delete vg/a", "volume erase vg/a", "volume copy vg/a vg/b --overwrite", "volume resize vg/a --size 1g --shrink",
		"volume prune", "snapshot revert vm1", "snapshot revert vm1 --start", "snapshot delete vm1 one", "snapshot delete --all --name one",
		"guest delete vm1", "guest delete vm1 web", "guest start vm1 --discard-saved", "guest reset-state vm1 --tpm",
		"guest stop --all --force", "guest stop --tag web", "guest reboot --all", "backup restore vm1", "backup restore vm1 --undo",
		"guest stop vm*", "guest set --tag web --cpus 2", "snapshot revert --tag web one",
		"backup delete vm1 b1 --dir /mnt", "backup prune vm1 --dir /mnt --keep-last 1", "host remove kvm-b", "cluster shutdown",
		"cluster restore --from /mnt", "host drain kvm-b --restart", "guest move vm1 --to-vg vg --delete-source", "vg remove vg",
	} {
		s := onTerminal(t, 200, command+" --detach")
		s.answer(t, "n\n")
		s.wait()
		assert.False(t, isSubmission(f.lastRequest()), command)

		s = onTerminal(t, 200, command+" --detach")
		s.answer(t, "y\n")
		s.wait()
		assert.Contains(t, f.lastRequest(), `"confirmed":"kvm-a:1"`, command)
	}

	for _, command := range []string{
		"guest stop --all --force --yes", "guest stop vm1 web", "guest stop vm1 --force", "host drain kvm-b", "guest move vm1 --to-vg vg",
	} {
		_, out := onTerminal(t, 80, command+" --detach").wait()
		assert.NotContains(t, out, "[y/N]", command)
		assert.True(t, isSubmission(f.lastRequest()), command)
	}
}

func TestChangedPlanStopsTheWholeBatch(t *testing.T) {
	f := newFakeCluster(t)
	for _, later := range []any{api.CommandPlan{Host: "kvm-a", Digest: "kvm-a:2"}, api.NewError(api.KindInUse, "it is running")} {
		f.respond(api.RouteCommandPlan, api.CommandPlan{Host: "kvm-a", Digest: "kvm-a:1"})
		s := onTerminal(t, 200, "guest delete vm1 web --detach")
		s.answer(t, "")
		f.respond(api.RouteCommandPlan, later)
		_, err := io.WriteString(s.keyboard, "y\n")
		require.NoError(t, err)

		code, out := s.wait()
		assert.Equal(t, api.ExitHeld, code, out)
		assert.Contains(t, out, "nothing was done for any guest")
		assert.False(t, isSubmission(f.lastRequest()))
	}
}

func TestQuestionShowsWhatPlanShows(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteCommandPlan, api.CommandPlan{
		Kind: api.KindSnapshotRevert, Host: "kvm-a",
		Changes:  []api.PlannedChange{{Object: "guest vm1", Property: "CPUs", From: "4", To: "2"}},
		Losses:   []api.PlannedLoss{{Object: "volume vg/a", What: "the latest changes", Detail: "1 GiB"}},
		Warnings: []api.Warning{{Message: "kvm-b is down"}},
	})
	_, planned := onTerminal(t, 80, "snapshot revert vm1 --plan").wait()
	assert.Regexp(t, `(?s)guest vm1 +CPUs +4 +2.*lost: volume vg/a: the latest changes \(1 GiB\).*warning: kvm-b is down`, planned)

	s := onTerminal(t, 80, "snapshot revert vm1")
	assert.Contains(t, s.answer(t, "n\n"), planned)
	s.wait()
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
