//go:build e2e

package scenario

import (
	"fmt"
	"os"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// tofu is a working directory of OpenTofu on kvm-b, which uses kvm-a as long as that answers.
type tofu struct {
	e      *env
	config string
}

const tofuRequirements = `terraform {
  required_providers {
    virtlvm = { source = "virtlvm.local/virtlvm/virtlvm" }
  }
}
`

const tofuPreamble = tofuRequirements + `provider "virtlvm" { hosts = ["root@kvm-a", "unix:///run/virtlvm/virtlvm.sock"] }
`

const blankImage = cluster.SharedDir + "/tf-blank.raw"

func hclBlock(kind, label string, lines ...string) string {
	return fmt.Sprintf("resource %q %q {\n%s\n}\n", kind, label, strings.Join(lines, "\n"))
}

// hclGuest returns a small guest without an operating system or a network.
func hclGuest(label, name string, lines ...string) string {
	common := fmt.Sprintf("name = %q\nimage = %q\nmemory = \"64M\"\ninterfaces = []", name, blankImage)
	return hclBlock("virtlvm_guest", label, append([]string{common}, lines...)...)
}

func (e *env) upload(h *cluster.Host, file, command string) {
	f, err := os.Open(file)
	require.NoError(e, err)
	defer f.Close()
	r, err := h.RunInput(e.ctx, command, f)
	require.NoError(e, err)
	require.Zero(e, r.Exit, r.Output())
}

func (e *env) newTofu(config string) *tofu {
	e.upload(e.b, os.Getenv("E2E_TOFU"), "cat >/usr/local/bin/tofu && chmod +x /usr/local/bin/tofu")
	e.upload(e.b, os.Getenv("E2E_PROVIDER_DEB"), "cat >/tmp/provider.deb && dpkg -i /tmp/provider.deb && rm /tmp/provider.deb")
	e.must(e.b, "rm -rf /root/tofu && mkdir /root/tofu && truncate -s 4M "+blankImage)
	t := &tofu{e: e}
	t.write(config)
	t.must("init")
	return t
}

func (t *tofu) write(config string) {
	t.config = config
	t.e.must(t.e.b, "printf %s "+cluster.Quote(tofuPreamble+config)+" >/root/tofu/main.tf")
}

// edit replaces pairs of texts in the configuration.
func (t *tofu) edit(pairs ...string) {
	for i := 0; i < len(pairs); i += 2 {
		require.Contains(t.e, t.config, pairs[i])
	}
	t.write(strings.NewReplacer(pairs...).Replace(t.config))
}

func tofuCommand(args string) string {
	return "cd /root/tofu && TF_CLI_ARGS=-no-color tofu " + args + " 2>&1"
}

func (t *tofu) must(args string) string {
	t.e.Helper()
	return t.e.step(t.e.b, tofuCommand(args))
}

// settled requires an empty plan.
func (t *tofu) settled() {
	t.e.Helper()
	t.must("plan -detailed-exitcode")
}

// apply returns its output, after which the plan must be empty.
func (t *tofu) apply() string {
	t.e.Helper()
	out := t.must("apply -auto-approve")
	t.settled()
	return out
}

// refuses expects a plan to fail after an edit, which it then undoes.
func (t *tofu) refuses(args, reason string, pairs ...string) {
	t.e.Helper()
	defer t.write(t.config)
	t.edit(pairs...)
	r, err := t.e.b.Run(t.e.ctx, tofuCommand(args))
	require.NoError(t.e, err)
	assert.Equal(t.e, 1, r.Exit, r.Output())
	assert.Contains(t.e, strings.Join(strings.Fields(r.Stdout), " "), reason)
}
