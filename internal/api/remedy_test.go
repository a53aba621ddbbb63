package api

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRemedyHasItsArguments(t *testing.T) {
	assert.Equal(t, []string{"virtlvm", "backup", "restore", "a b", "--undo"}, Advise("virtlvm backup restore %s --undo", "a b").Argv)
	assert.Equal(t, []string{"virtlvm", "guest", "stop", "--force", "--", "-x"}, Advise("virtlvm guest stop %s --force", "-x").Argv)
	assert.Equal(t, []string{"VG/LV"}, Advise("virtlvm volume copy %s VG/LV", "SAN/A").Placeholders)
	assert.Equal(t, Remedy{Line: "ssh kvm-b lvs vg", Host: "kvm-b", Argv: []string{"lvs", "vg"}}, AdviseOn("kvm-b", "lvs %s", "vg"))
	assert.Nil(t, Advise("rm %s; rm %s", "a", "b").Argv)
	assert.Nil(t, Advise(`virtlvm guest set %s --together ""`, "a").Argv)
}

func TestRemediesPassThroughErrors(t *testing.T) {
	start := Advise("virtlvm guest start %s", "web")
	stop := Advise("virtlvm guest stop %s", "db")
	stopped := Errorf(KindInUse, "web is stopped; run %s", start)
	running := Errorf(KindInUse, "db is running; %s", Textf("run %s", stop))

	assert.Equal(t, "web is stopped; run 'virtlvm guest start web'", stopped.Message)
	assert.Equal(t, []Remedy{start}, Errorf(KindHeld, "cannot: %v", fmt.Errorf("kvm-b: %w", stopped)).Remedies)
	assert.Equal(t, []Remedy{start, stop}, RemediesOf(errors.Join(stopped, running, stopped)))
	assert.Equal(t, []Remedy{start}, WrapError(KindHeld, "cannot: "+stopped.Message, stopped).Remedies)
	assert.Empty(t, WrapError(KindHeld, "permission denied", stopped).Remedies, "the cause is not shown")
	assert.Empty(t, RemediesOf(nil))
}

func TestForeignTextIsNeverARemedy(t *testing.T) {
	advice := Advise("virtlvm volume delete %s", "vg/data").String()
	assert.Empty(t, Errorf(KindNotFound, "no guest %s: %v", advice, errors.New("QEMU says: run "+advice)).Remedies)
	require.Len(t, Errorf(KindInUse, "run %s", Advise("virtlvm guest start %s", "a' or "+advice)).Remedies, 1)
}

func TestWarningsHaveRemediesAndAreCollectedOnce(t *testing.T) {
	var warnings []Warning
	ctx := CollectWarnings(t.Context(), &warnings)
	remove := Advise("virtlvm volume delete %s", "vg/old")
	for range 2 {
		Warn(ctx, WarnLeftover, "", "vg/old remains; run %s", remove)
	}
	require.Len(t, warnings, 1)
	assert.Equal(t, []Remedy{remove}, warnings[0].Remedies)
}
