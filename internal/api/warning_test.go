package api

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestSplitWarnings(t *testing.T) {
	const result = `created snapshot "a; warning: b"`
	for _, sent := range [][]Warning{{}, {{WarnNotUpdated, "kvm-b", "one"}, {WarnOther, "", "two"}}} {
		text, all := SplitWarnings(JoinWarnings(result, sent), sent)
		assert.Equal(t, result, text)
		assert.Equal(t, sent, all)
	}
	text, all := SplitWarnings("done; warning: from an earlier release", nil)
	assert.Equal(t, "done", text)
	assert.Equal(t, []Warning{{Code: WarnOther, Message: "from an earlier release"}}, all)
}

func TestFeaturesOfEarlierReleases(t *testing.T) {
	assert.Equal(t, Features(), Version{Commit: "553d5dd"}.Lacks())
	assert.Equal(t, FeaturePolicies, Version{Commit: "5282abb", Extends: true}.Lacks()[0])
	assert.Equal(t, FeatureRecovery, Version{Commit: "e2709d5", Extends: true}.Lacks()[0])
	assert.Empty(t, Version{Features: Features()}.Lacks())
}
