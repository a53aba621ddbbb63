package record

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
)

type setting struct {
	Version int    `json:"version"`
	Value   string `json:"value"`
}

func settingSection(keepsUnknown bool) Section[setting] {
	return Section[setting]{
		Document: model.Document{Name: "setting", Version: 1}, What: "setting", KeepsUnknown: keepsUnknown,
		New:   func(Record) *setting { return &setting{Version: 1} },
		Empty: func(s *setting) bool { return s.Value == "" },
	}
}

func writerWith(content string) *Writer {
	return &Writer{Record: Record{Sections: map[string][]byte{"setting": []byte(content)}}}
}

func TestSectionOfNewerReleaseIsKept(t *testing.T) {
	const content = `{"version":2,"value":["a"]}`
	section := settingSection(false)
	wr := writerWith(content)

	_, err := section.Read(wr.Record)
	require.ErrorContains(t, err, "newer release")
	require.ErrorContains(t, section.Put(wr, &setting{1, "b"}), "newer release")
	require.ErrorContains(t, section.Put(wr, &setting{1, ""}), "newer release")
	assert.Equal(t, content, string(wr.Sections["setting"]))
}

func TestSectionKeepsUnknownFields(t *testing.T) {
	for keepsUnknown, want := range map[bool]string{
		true:  `{"version":1,"value":"b","later":true}`,
		false: `{"version":1,"value":"b"}`,
	} {
		wr := writerWith(`{"version":1,"value":"a","later":true}`)
		require.NoError(t, settingSection(keepsUnknown).Put(wr, &setting{1, "b"}))
		assert.JSONEq(t, want, string(wr.Sections["setting"]))
	}
}
