package domainedit

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/domain"
)

func TestTagsLeaveOtherMetadataAlone(t *testing.T) {
	t.Parallel()
	const doc = `<domain><name>a</name><uuid>00000000-0000-0000-0000-000000000001</uuid><metadata>` +
		`<os:tags xmlns:os="urn:other"><os:tag>foreign</os:tag></os:tags>%s</metadata></domain>`
	edited := fmt.Appendf(nil, doc, `<t:tags xmlns:t="urn:virtlvm:tags:1"><t:tag>b</t:tag><t:tag>no tag</t:tag><t:tag>a</t:tag></t:tags>`)
	requireTags := func(definition []byte, want ...string) {
		dom, err := domain.Parse(definition)
		require.NoError(t, err)
		require.Equal(t, want, dom.Tags)
		settings, err := Settings(definition)
		require.NoError(t, err)
		require.Equal(t, want, settings.Tags)
	}
	requireTags(edited, "a", "b")

	changed, err := WithTags(edited, []string{"büro"})
	require.NoError(t, err)
	requireTags(changed, "büro")

	untagged, err := WithTags(changed, nil)
	require.NoError(t, err)
	assert.Equal(t, fmt.Sprintf(doc, ""), string(untagged))
}
