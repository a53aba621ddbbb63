package diagnostics

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run"
)

type runner func(run.Cmd) (run.Result, error)

func (r runner) Run(_ context.Context, cmd run.Cmd) (run.Result, error) { return r(cmd) }

func read(t *testing.T, h Host, name string) string {
	t.Helper()
	part, err := h.Part(t.Context(), name)
	require.NoError(t, err)
	r, err := gzip.NewReader(bytes.NewReader(part.Content))
	require.NoError(t, err)
	text, err := io.ReadAll(r)
	require.NoError(t, err)
	return string(text)
}

func TestRedact(t *testing.T) {
	for _, text := range []string{
		`<graphics passwd='a hunter2'/>`, `password = "a \" hunter2"`, `{"Password":"hunter2"}`, "--password=hunter2", "password: hunter2",
		"--object secret,id=s,data=hunter2 x", `-object {"qom-type":"secret","id":"s","data":"hunter2"}`,
		"https://me:hunter2@example.org/a", "https://example.org/a?sig=hunter2",
		"-----BEGIN OPENSSH PRIVATE KEY-----\nhunter2\n-----END OPENSSH PRIVATE KEY-----",
	} {
		assert.NotContains(t, redact(text), "hunter2")
		quoted, err := json.Marshal(map[string]string{"error": strings.ReplaceAll(text, `\"`, "")})
		require.NoError(t, err)
		assert.NotContains(t, redact(string(quoted)), "hunter2")
		assert.True(t, json.Valid([]byte(redact(string(quoted)))), text)
	}
	const harmless = "cannot read the passphrase: no such secret; qemu+ssh://root@kvm-b:22/system?no_tty=1"
	assert.Equal(t, harmless, redact(harmless))
}

func TestDescriptionsAreRedactedInCommands(t *testing.T) {
	args, err := json.Marshal(map[string]string{"description": "a \"b\"\n\\ <hunter2>\\", "guest": "vm1"})
	require.NoError(t, err)
	command, err := json.MarshalIndent(map[string]any{"args": json.RawMessage(args), "argv": []string{string(args)}}, "", "  ")
	require.NoError(t, err)

	text := redact(string(command))
	assert.NotContains(t, text, "hunter2")
	assert.Equal(t, 2, strings.Count(text, "vm1"))
	assert.True(t, json.Valid([]byte(text)), text)
}

func TestDescriptionsAreRedactedInResults(t *testing.T) {
	const result = `changed guest vm1; description: "a \"b\"\nhunter2\\" instead of "hunter2"`
	command, err := json.Marshal(map[string]string{"outcome": result, "state": "COMPLETED"})
	require.NoError(t, err)

	assert.JSONEq(t, `{"outcome": "changed guest vm1; description: \"REDACTED", "state": "COMPLETED"}`, redact(string(command)))
	assert.Equal(t, "changed guest vm1; description: \"REDACTED\nnext", redact(result+"\nnext"))
}

func TestGuestsAreRedacted(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"vm1.xml": `<!-- hunter2 --><domain xmlns:q="q"><name>vm1</name><description>hunter2</description><os><cmdline>hunter2</cmdline></os>
<sysinfo type="fwcfg"><entry name="opt/x">hunter2</entry></sysinfo><q:commandline><q:arg value="hunter2"/></q:commandline>
<devices><graphics passwd="hunter2"/><disk><source dev="/dev/vg/a" query="hunter2"><cookies><cookie>hunter2</cookie></cookies></source></disk></devices></domain>`,
		"broken.xml": "<domain>hunter2<", "vm1.pid": "hunter2",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	text := read(t, Host{Definitions: dir}, "defined-guests.xml")
	assert.NotContains(t, text, "hunter2")
	assert.Contains(t, text, `dev="/dev/vg/a"`)
	assert.Contains(t, text, "<!-- broken.xml -->\n<!-- it cannot be parsed")
}

func TestParts(t *testing.T) {
	h := Host{RunDir: "/run/x", Runner: runner(func(cmd run.Cmd) (run.Result, error) {
		switch cmd.Name {
		case "virtlvm":
			return run.Result{Stdout: []byte(strings.Join(cmd.Args, " ")), ExitCode: 9}, errors.New("exit code 9")
		case "journalctl":
			return run.Result{Stdout: append(make([]byte, MaxSize), "newest"...)}, nil
		}
		return run.Result{ExitCode: -1}, errors.New("timed out")
	})}
	assert.Equal(t, "--json --socket /run/x/virtlvm-ro.sock status", read(t, h, "status.json"))
	assert.Equal(t, "timed out\n", read(t, h, "lvs.txt"))
	log := read(t, h, "virtlvmd.log")
	assert.Len(t, log, MaxSize)
	assert.True(t, strings.HasSuffix(log, "newest"))
	_, err := h.Part(t.Context(), "../etc/shadow")
	require.ErrorContains(t, err, "has no file")
}
