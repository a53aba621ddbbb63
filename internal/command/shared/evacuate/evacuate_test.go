package evacuate

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

func TestStepIsRepeatedOnlyIfThatCanHelp(t *testing.T) {
	req := command.NewRequest(api.KindVolumeDelete, "", api.DeleteArgs{Volume: "vg/a"})
	var failed, succeeded, other command.Child
	failed.Kind = req.Kind
	failed.Args = req.Args
	succeeded = failed
	succeeded.Status = command.ChildDone
	other.Status = command.ChildDone

	for name, c := range map[string]struct {
		done    []command.Child
		isTried bool
	}{
		"first attempt":            {nil, true},
		"after its failure":        {[]command.Child{other, failed}, false},
		"after later progress":     {[]command.Child{failed, other}, true},
		"after a second failure":   {[]command.Child{failed, other, failed, other}, false},
		"for a name that recurs":   {slices.Repeat([]command.Child{succeeded}, 5), true},
		"without a lasting effect": {slices.Repeat([]command.Child{succeeded}, 6), false},
	} {
		assert.Equal(t, c.isTried, exhausted(c.done, req).Message == "", name)
	}
}
