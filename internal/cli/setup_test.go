package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/setup"
	"virtlvm/internal/cli/setup/setuptest"
	"virtlvm/internal/san/lease"
)

const createVG = "setup --vg /dev/vg_san --device /dev/sdb"

// setupOn runs a command line on a simulated host, without a terminal.
func setupOn(t *testing.T, m *setuptest.Machine, command string) (code int, output string) {
	t.Setenv(socketVariable, "")
	var out strings.Builder
	p := &program{out: bufio.NewWriter(&out)}
	app := p.app(&out)
	app.Commands = []*cli.Command{p.setupCommand(func(*cli.Context, string) (*setup.Host, error) { return m.Host, nil })}
	disableBuiltinHelp(app.Commands)
	err := app.RunContext(t.Context(), strings.Fields("virtlvm "+command))
	require.NoError(t, p.out.Flush())
	code = reportError(err, &out, false)
	return code, out.String()
}

func TestSetupPlanStatesTheOutage(t *testing.T) {
	m := new(setuptest.Cluster).Add(t, "kvm-a")
	m.Timing = lease.Timing{IO: 10, Watchdog: 60}
	code, out := setupOn(t, m, createVG+" --plan --recovery 70s")
	assert.Equal(t, api.ExitOK, code)
	assert.Contains(t, strings.Join(strings.Fields(out), " "), "within 70 s. The hosts survive an outage of the storage of about 24 s.")
}

func TestSetupChangesNothingWithoutConsent(t *testing.T) {
	m := new(setuptest.Cluster).Add(t, "kvm-a")
	before := m.Files()
	for command, want := range map[string]string{
		createVG + " --plan --yes":         "vgcreate --shared --setautoactivation n --metadatasize=128m vg_san /dev/sdb",
		"setup --plan --host-id 010":       "Plan for host kvm-a (host_id 10):",
		createVG:                           "add --yes",
		"--json " + createVG:               "add --plan or --yes",
		"setup --yes --host-id 0":          "between 1 and 2000",
		"setup --plan --gate on":           "Plan for host kvm-a:",
		"setup --yes --gate 1":             "must be on or off",
		createVG + " --yes --gate off":     "changes only the gate",
		"setup --yes --recovery 26s":       "from 50s to 160s",
		createVG + " --yes --recovery 70s": "upgrade it to 3.9",
		"setup --yes --vg=":                "--vg requires",
		createVG + " --yes /dev/sdc":       "unexpected argument",
		"--host kvm-b setup --yes":         "does not support --host",
		"--socket /other.sock setup --yes": "cannot be used with --socket",
	} {
		code, out := setupOn(t, m, command)
		assert.Contains(t, out, want)
		assert.Equal(t, strings.Contains(command, "--plan"), code == api.ExitOK, command)
	}
	assert.Equal(t, before, m.Files())
	assert.Empty(t, m.Changes)
}

func TestSetupEndsWithCheck(t *testing.T) {
	m := new(setuptest.Cluster).Add(t, "kvm-a")
	code, out := setupOn(t, m, "--json "+createVG+" --yes")
	require.Equal(t, api.ExitOK, code, out)
	var report setupReport
	require.NoError(t, json.Unmarshal([]byte(out), &report))
	assert.Equal(t, 1, report.HostID)
	assert.Contains(t, report.Log, "Saved a backup as /etc/lvm/lvm.conf.virtlvm-backup")
	assert.Len(t, report.Check, 1)

	code, out = setupOn(t, m, createVG)
	assert.Equal(t, api.ExitOK, code)
	assert.Regexp(t, `(?s)needs no changes.*Host kvm-a is ready`, out)

	m.Check = func(context.Context) ([]api.CheckReport, error) {
		return []api.CheckReport{{Host: "kvm-a", Results: []api.CheckResult{{State: api.CheckFail, Detail: "disk full"}}}}, nil
	}
	code, out = setupOn(t, m, createVG)
	assert.Equal(t, api.ExitProblems, code)
	assert.Regexp(t, `(?s)disk full.*Correct the failures`, out)
}
