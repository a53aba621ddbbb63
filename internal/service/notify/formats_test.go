package notify

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func requestAs(t *testing.T, format string, m Message) (*http.Request, string) {
	req, err := newRequest(t.Context(), api.WebhookSettings{URL: "https://example.com/x?sig=a%2Fb&chat_id=-7", Format: format}, m)
	require.NoError(t, err)
	body, err := io.ReadAll(req.Body)
	require.NoError(t, err)
	return req, string(body)
}

func TestFormats(t *testing.T) {
	at := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	m := Message{Type: TypeEvents, Sender: "a", Events: []Event{{Type: Restarted, Time: at, Text: "<!here> @all [x](y) *z*"}}}
	const query, subject = "sig=a%2Fb&chat_id=-7", "[virtlvm] <!here> @all [x](y) *z*"
	const stamp, end = "2027-01-02 03:04:05 UTC ", "Sent by a. Active alarms: 0; see 'virtlvm alarm list'."
	text := func(event string) string { return `"` + stamp + event + `\n\n` + end + `\n"` }
	plain := text("<!here> @all [x](y) *z*")
	block := func(line string) string {
		return `{"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": "` + line + `"}]}`
	}
	for format, want := range map[string]string{
		api.FormatSlack:      `{"mrkdwn": false, "text": ` + text("&lt;!here&gt; @all [x](y) *z*") + `}`,
		api.FormatMattermost: `{"text": ` + text(`&lt;!here&gt; @\u200ball \\[x\\](y) \\*z\\*`) + `}`,
		api.FormatDiscord:    `{"allowed_mentions": {"parse": []}, "flags": 4, "content": ` + text(`\\<!here\\> @all \\[x\\](y) \\*z\\*`) + `}`,
		api.FormatTelegram:   `{"chat_id": "-7", "text": ` + plain + `}`,
		api.FormatGotify:     `{"title": "` + subject + `", "priority": 5, "message": ` + plain + `}`,
		api.FormatTeams: `{"type": "message", "summary": "` + subject + `", "attachments": [{
			"contentType": "application/vnd.microsoft.card.adaptive",
			"content": {"type": "AdaptiveCard", "version": "1.2", "msteams": {"width": "Full"},
				"body": [` + block(stamp+m.Events[0].Text) + `, ` + block(end) + `]}}]}`,
	} {
		req, body := requestAs(t, format, m)
		assert.JSONEq(t, want, body, format)
		assert.Equal(t, "application/json", req.Header.Get("Content-Type"))
		assert.Equal(t, query, req.URL.RawQuery, format)
	}
	req, body := requestAs(t, api.FormatNtfy, hostileMessage())
	assert.Equal(t, hostileMessage().Body(), body)
	assert.Equal(t, hostileMessage().Subject(), req.URL.Query().Get("title"))
	assert.Equal(t, "5", req.URL.Query().Get("priority"))
}

func TestALargeMessageFitsAndKeepsTheMostUrgentEvent(t *testing.T) {
	m := hostileMessage()
	m.Events[1].Text += strings.Repeat("<é*", 1000)
	m.Events = append(slices.Repeat(m.Events[:1], 199), m.Events[1])
	for format, limit := range map[string]int{api.FormatDiscord: 2000, api.FormatSlack: 4000, api.FormatTelegram: 4096} {
		_, body := requestAs(t, format, m)
		var fields struct{ Text, Content string }
		require.NoError(t, json.Unmarshal([]byte(body), &fields))
		assert.LessOrEqual(t, len(fields.Text+fields.Content), limit, format)
		assert.Regexp(t, "(?s)CRITICAL: guest.*do not fit in this message: 199", fields.Text+fields.Content, format)
	}
	m.Events = slices.Repeat(m.Events[:1], 200)
	_, body := requestAs(t, api.FormatTeams, m)
	assert.Less(t, len(body), 28000)
}
