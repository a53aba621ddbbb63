package notify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// webhookVersion is incremented if a field of the plain body is removed or changes its meaning.
const webhookVersion = 1

// maxPlainText is the length of the field text in the plain body, in characters.
const maxPlainText = 12000

type object = map[string]any

// formats return the body of a request, as text or for JSON. They can add to the query of its URL. The limits are the
// services', or lower; the text of an alarm never becomes a mention, a disguised link or markup.
var formats = map[string]func(m Message, query url.Values) any{
	api.FormatPlain: func(m Message, _ url.Values) any {
		m.Events = append([]Event{}, m.Events...)
		return struct {
			Version int    `json:"version"`
			Subject string `json:"subject"`
			Text    string `json:"text"`
			Message
		}{webhookVersion, m.Subject(), fmt.Sprintf("%.*s", maxPlainText, entities(m.Body())), m}
	},
	api.FormatSlack: func(m Message, _ url.Values) any { // it splits a text of more than 4,000 characters
		return object{"text": m.fitted(4000, entities), "mrkdwn": false}
	},
	api.FormatMattermost: func(m Message, _ url.Values) any { // it takes the field type for that of a post
		return object{"text": m.fitted(16000, func(s string) string {
			return strings.ReplaceAll(entities(backslashes(s, "")), "@", "@\u200b")
		})}
	},
	api.FormatDiscord: func(m Message, _ url.Values) any {
		const suppressEmbeds = 1 << 2
		text := m.fitted(2000, func(s string) string { return backslashes(s, "<>") })
		return object{"content": text, "allowed_mentions": object{"parse": []string{}}, "flags": suppressEmbeds}
	},
	api.FormatTeams: func(m Message, _ url.Values) any { // a workflow takes 28 KB of an Adaptive Card, and a TextRun has no Markdown
		var blocks []object
		for line := range strings.FieldsFuncSeq(m.fitted(4000, verbatim), func(r rune) bool { return r == '\n' }) {
			blocks = append(blocks, object{"type": "RichTextBlock", "inlines": []object{{"type": "TextRun", "text": line}}})
		}
		card := object{"type": "AdaptiveCard", "version": "1.2", "body": blocks, "msteams": object{"width": "Full"}}
		attachment := object{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
		return object{"type": "message", "summary": m.Subject(), "attachments": []object{attachment}}
	},
	api.FormatTelegram: func(m Message, query url.Values) any {
		return object{"chat_id": query.Get("chat_id"), "text": m.fitted(4096, verbatim)}
	},
	api.FormatNtfy: func(m Message, query url.Values) any { // it turns a longer text into an attachment
		query.Set("title", m.Subject())
		query.Set("priority", cmp.Or(query.Get("priority"), []string{"2", "3", "5"}[m.urgency()]))
		return m.fitted(4000, verbatim)
	},
	api.FormatGotify: func(m Message, _ url.Values) any {
		return object{"title": m.Subject(), "message": m.fitted(16000, verbatim), "priority": []int{2, 5, 8}[m.urgency()]}
	},
}

func verbatim(s string) string { return s }

var entities = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace

// backslashes escapes the inline markup of Markdown, and further characters. No line begins with the text of an alarm.
func backslashes(s, further string) string {
	return regexp.MustCompile("[\\\\*_~`|\\[\\]"+further+"]").ReplaceAllString(s, `\$0`)
}

func checkFormat(w api.WebhookSettings) error {
	u, _ := url.Parse(w.URL) //nolint:errcheck // the caller has checked it
	switch {
	case w.Format != "" && formats[w.Format] == nil:
		return fmt.Errorf("unknown format %.20q; use one of %s", w.Format, strings.Join(slices.Sorted(maps.Keys(formats)), ", "))
	case w.Format == api.FormatTelegram && (!strings.HasSuffix(u.Path, "/sendMessage") || u.Query().Get("chat_id") == ""):
		return errors.New("the URL for Telegram is not of the form https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT")
	case w.Format == api.FormatNtfy && strings.Trim(u.Path, "/") == "":
		return errors.New("the URL for ntfy is not of the form https://HOST/TOPIC")
	case w.Format == api.FormatGotify && strings.Trim(u.Path, "/") == "":
		return errors.New("the URL for Gotify is not of the form https://HOST/message?token=TOKEN")
	}
	return nil
}

func newRequest(ctx context.Context, w api.WebhookSettings, m Message) (*http.Request, error) {
	u, err := url.Parse(w.URL)
	if err != nil {
		return nil, err
	}
	query := u.Query()
	body := formats[cmp.Or(w.Format, api.FormatPlain)](m, query)
	if query.Encode() != u.Query().Encode() { // otherwise a signed query stays as it is
		u.RawQuery = query.Encode()
	}
	text, isText := body.(string)
	data, contentType := []byte(text), "text/plain; charset=utf-8"
	if !isText {
		contentType = "application/json"
		if data, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), bytes.NewReader(data))
	if err == nil {
		req.Header.Set("Content-Type", contentType)
	}
	return req, err
}
