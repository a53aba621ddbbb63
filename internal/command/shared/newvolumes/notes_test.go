package newvolumes

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
)

func TestOnlyASuccessHasTheNotesOfItsProduct(t *testing.T) {
	product := Product{Action: "copy 100%", Success: "copied 100%, verified"}
	product.Notes.Add("%s is %s", "vda", "vg/a")
	product.Notes.Add("%s", command.NoteOf(""))
	product.Notes.Add("%s", command.NoteOf("; it is 5% larger"))
	product.Notes.Add("it is registered")

	for want, end := range map[string]func(*kind.Attempt) error{
		"copied 100%, verified; vda is vg/a; it is 5% larger; it is registered": product.done,
		"cannot copy 100%: no space": func(*kind.Attempt) error { return product.failed("no space") },
	} {
		judge := func(_ context.Context, r *kind.Run[struct{}]) error { return end(r.Attempt) }
		verdict, err := kind.New(nil, kind.Type[struct{}, struct{}]{Judge: judge}).Investigate(t.Context(), command.Command{})
		require.NoError(t, err)
		assert.Equal(t, want, verdict.Reason)
	}
}
