package api

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestSplitWarnings(t *testing.T) {
	const result = `created snapshot "a; warning: b"`
	for _, sent := range [][]Warning{{}, {{Code: WarnNotUpdated, Host: "kvm-b", Message: "one"}, {Code: WarnOther, Message: "two"}}} {
		text, all := SplitWarnings(JoinWarnings(result, sent), sent)
		assert.Equal(t, result, text)
		assert.Equal(t, sent, all)
	}
	text, all := SplitWarnings("done; warning: from an earlier release", nil)
	assert.Equal(t, "done", text)
	assert.Equal(t, []Warning{{Code: WarnOther, Message: "from an earlier release"}}, all)
}

func TestFeaturesOfEarlierReleases(t *testing.T) {
	previous := Version{Features: Features()[:slices.Index(Features(), FeatureHostFailures)]}
	assert.Len(t, previous.Features, 27, "0.6.0 asks for each of its names")
	assert.Equal(t, []string{FeatureHostFailures}, previous.Lacks())
	assert.NoError(t, previous.CheckRelease("kvm-b"))
	assert.Error(t, Version{Features: previous.Features[:26]}.CheckRelease("kvm-b"), "0.5.0")
	assert.Empty(t, Version{Features: Features()}.Lacks())
}
