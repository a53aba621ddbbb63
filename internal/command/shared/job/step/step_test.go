package step

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"virtlvm/internal/base/wait"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var errInjected = errors.New("injected failure")

func runStep(ctx context.Context, h Host, argv []string) (code int, stdout, stderr string) {
	var out, log strings.Builder
	h.Sleep, h.Stdout, h.Stderr = wait.Sleep, &out, &log
	code = h.Run(ctx, argv[2:])
	return code, out.String(), log.String()
}

// A newer binary must accept these command lines.
func TestCommandLines(t *testing.T) {
	assert.Equal(t, []string{"virtlvmd", "-job-step", "zero", `{"path":"/dev/x","uuid":"U","from":1,"size":2,"throttle":3,"discard":true}`}, ZeroSteps("/dev/x", "U", 1, 2, 3, true)[0].Argv)
	assert.Equal(t, []string{"backup", `{"uuid":"U","xml":"doc","freeze":true}`}, BackupStep("U", "doc", true)[2:])
}

func TestInvalidCommandLines(t *testing.T) {
	for _, args := range []string{"", "zero", "other {}", "zero {", `zero {"future":1}`, "zero {} more"} {
		code, _, stderr := runStep(t.Context(), Host{}, strings.Fields("virtlvmd -job-step "+args))
		assert.Equal(t, 2, code, args)
		assert.Contains(t, stderr, "invalid job step")
	}
}

func TestSignalExitCodes(t *testing.T) {
	defer signal.Reset(syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	for sig, want := range map[syscall.Signal]int{syscall.SIGTERM: 143, syscall.SIGHUP: 143, syscall.SIGINT: 130} {
		ctx := untilSignal()
		require.NoError(t, syscall.Kill(os.Getpid(), sig))
		<-ctx.Done()
		code, _, _ := runStep(ctx, Host{}, BackupStep("U", "", true))
		assert.Equal(t, want, code, sig)
	}
}
