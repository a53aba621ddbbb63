package hosts

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/config"
	"virtlvm/internal/libvirt/pki"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// adoptCertificates gives hosts the certificates of the first, as those of an administrator.
func adoptCertificates(t *testing.T, hosts ...*cluster.Host) {
	require.NoError(t, hosts[0].Node().Trust.Refresh())
	for _, name := range []string{"ca-cert", "server-cert", "server-key", "client-cert", "client-key"} {
		text, err := os.ReadFile(hosts[0].Dir + pki.OwnDir + "/" + name + ".pem")
		require.NoError(t, err)
		_, unmarked, _ := strings.Cut(string(text), "\n")
		for _, h := range hosts {
			require.NoError(t, os.MkdirAll(h.Dir+pki.DefaultDir, 0o755))
			require.NoError(t, os.WriteFile(h.Dir+pki.DefaultDir+"/"+name+".pem", []byte(unmarked), 0o600))
		}
	}
}

func TestEncryptionOfMigrations(t *testing.T) {
	suite.Ordinary(t)
	const encrypted = "--parallel --parallel-connections 4 --tls --tls-destination kvm-b"
	set := func(tls bool, connections int) func(*rig.Rig) {
		return func(r *rig.Rig) {
			r.Adapt = func(_ *cluster.Host, k *deps.Deps) {
				settings := k.MigrationSettings()
				settings.TLS = tls
				settings.Connections = connections
				k.MigrationSettings = func() config.Migration { return settings }
			}
		}
	}
	limited := func(bandwidth, connections string) string {
		return "--bandwidth " + bandwidth + " " + strings.Replace(encrypted, "4", connections, 1)
	}
	ownOnA := func(r *rig.Rig) { adoptCertificates(r.T, r.A) }
	ownOnBoth := func(r *rig.Rig) { adoptCertificates(r.T, r.B, r.A) }
	cut := func(r *rig.Rig) {
		r.Cluster.Cut.Set(func(_, _, path string) bool { return strings.HasSuffix(path, "/certificates") })
	}

	type steps = []func(*rig.Rig)
	for name, tt := range map[string]struct {
		prepare          steps
		options, refusal string
		bandwidth        int64
	}{
		"default":                    {options: encrypted},
		"one connection":             {prepare: steps{set(true, 1)}, options: strings.Replace(encrypted, "4", "2", 1)},
		"low limit":                  {bandwidth: 1, options: "--bandwidth 1 --tls --tls-destination kvm-b"},
		"low limit, set connections": {prepare: steps{set(true, 2)}, bandwidth: 2, options: limited("2", "2")},
		"limit":                      {bandwidth: 200, options: limited("200", "2")},
		"high limit":                 {bandwidth: 9000, options: limited("9000", "4")},
		"limit, set connections":     {prepare: steps{set(true, 8)}, bandwidth: 50, options: limited("50", "8")},
		"off":                        {prepare: steps{set(false, 0)}},
		"off, several connections":   {prepare: steps{set(false, 3)}, options: "--parallel --parallel-connections 3"},
		"own certificates":           {prepare: steps{ownOnBoth}, options: encrypted},
		"own on one host":            {prepare: steps{ownOnA}, refusal: "from one authority"},
		"the exchange is not served": {prepare: steps{cut}, refusal: "cannot reach kvm-b"},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			var virsh string
			program := r.Jobs["kvm-a"].Run
			r.Jobs["kvm-a"].Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
				virsh = strings.Join(argv[:len(argv)-2], " ")
				return program(ctx, argv, stdout, stderr)
			}
			r.StartVM1()
			for _, step := range tt.prepare {
				step(r)
			}
			if tt.refusal != "" {
				r.Rejects(api.KindGuestMigrate, rig.MigrateArgs, tt.refusal)
				return
			}

			args := rig.MigrateArgs
			args.Bandwidth = tt.bandwidth
			result := r.Submitted(r.A, api.KindGuestMigrate, args)
			assert.Equal(t, tt.bandwidth == 2, strings.Contains(result, "at up to 10 MiB/s"), result)
			_, options, _ := strings.Cut(virsh, "--auto-converge-initial 1")
			assert.Equal(t, tt.options, strings.TrimSpace(options))
		})
	}
}

func TestRemovedHostIsNoLongerTrusted(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		authorities := func(h *cluster.Host) int {
			require.NoError(t, h.Node().Trust.Refresh())
			text, err := os.ReadFile(h.Dir + pki.Link + "/ca-cert.pem")
			require.NoError(t, err)
			return strings.Count(string(text), "BEGIN")
		}
		a, b := f.Hosts[0], f.Hosts[1]
		for _, h := range []*cluster.Host{a, b} {
			h.Node().Trust.Pass(ctx, []string{"kvm-c"})
		}
		b.Node().Trust.Pass(ctx, []string{"kvm-a"})
		require.Equal(t, 3, authorities(a))
		require.Equal(t, 3, authorities(b))

		f.Fail("kvm-b")
		f.Fail("kvm-c")
		f.Must(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-c"})
		assert.Equal(t, 2, authorities(a))

		f.Recover("kvm-b")
		f.Recover("kvm-c")
		b.Node().Trust.Pass(ctx, []string{"kvm-a", "kvm-c"})
		_, err := f.Hosts[2].Node().Trust.Prepare(ctx, "kvm-b")
		require.ErrorContains(t, err, "kvm-c was removed")
		assert.Equal(t, 2, authorities(b))
	})
}
