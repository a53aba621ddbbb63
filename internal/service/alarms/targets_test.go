package alarms

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/service/notify"
)

func TestRefusedRecipient(t *testing.T) {
	set := func(w *world, to ...string) {
		_, err := w.hosts["b"].Set(w.t.Context(), notify.Target{Name: "mail", Mail: &api.MailSettings{Server: "mx", From: "a@x", To: to}})
		require.NoError(w.t, err)
	}
	refuse := func(t *testing.T, w *world) {
		w.with(func() { w.unknown = "left@x" })
		set(w, "ops@x", "left@x")
		w.raise("c", "backup/daily")
		time.Sleep(time.Hour)
		assert.Equal(t, []string{"a: raised backup/daily", "a: raised notify/mail"}, w.take("ops@x"))
		targets, err := w.hosts["c"].Targets()
		require.NoError(t, err)
		assert.Equal(t, "a: 550 user unknown", targets[0].Problem)
	}
	simulate(t, "catches up in order", func(t *testing.T, w *world) {
		refuse(t, w)
		w.with(func() { w.unknown = "" })
		w.raise("c")
		time.Sleep(time.Hour)
		assert.Equal(t, []string{"a: cleared backup/daily", "a: cleared notify/mail"}, w.take("ops@x"))
		assert.Regexp(t, "raised backup/daily, raised notify/mail.* cleared backup/daily", fmt.Sprint(w.take("left@x")))
	})
	simulate(t, "is removed", func(t *testing.T, w *world) {
		refuse(t, w)
		set(w, "ops@x")
		time.Sleep(limit)
		assert.Equal(t, []string{"a: cleared notify/mail"}, w.take("ops@x"))
	})
}

func TestAnOlderReleaseNeitherUsesNorLosesNewSettings(t *testing.T) {
	chat := target("chat")
	chat.Webhook.Format = api.FormatTeams
	current := document{}.clone()
	current.Targets.put("chat", storedAs(chat), "a", time.Now())

	var older struct {
		Targets table[struct {
			Name    string                `json:"name"`
			Webhook *struct{ URL string } `json:"webhook,omitempty"`
		}] `json:"targets"`
	}
	require.NoError(t, recode(current, &older))
	assert.Nil(t, older.Targets["chat"].Value.Webhook)

	var joined document
	require.NoError(t, recode(older, &joined))
	current.merge(joined.clone())
	joined.merge(current)
	for _, d := range []document{current, joined} {
		assert.Equal(t, chat, d.Targets["chat"].Value.settings())
	}
}
