package bulk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/libvirt/domain"
)

func TestMigrationsLeaveWorkersToLibvirt(t *testing.T) {
	for conf, want := range map[string]int{"#max_workers = 5\n": 16, "max_workers = 100\n": 64, " max_workers=3\n": 1} {
		root := t.TempDir()
		require.NoError(t, os.MkdirAll(filepath.Join(root, "etc/libvirt"), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(root, "etc/libvirt/virtqemud.conf"), []byte(conf), 0o644))
		warned := false
		ctx := api.WithWarnings(t.Context(), func(api.Warning) { warned = true })
		k := Migrations(locate.Locator{Deps: deps.Deps{Host: "kvm-a", Resolver: &domain.Resolver{Root: root}}}, nil)
		p, err := k.NewPlan(ctx, "kvm-a", 64, api.MigrationOptions{})
		require.NoError(t, err)
		assert.Equal(t, want, p.Parallel, conf)
		assert.Equal(t, want < 64, warned, conf)
	}
}
