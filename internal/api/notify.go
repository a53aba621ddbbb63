package api

import "time"

// Routes of notifications. They are not commands, so that no journal stores their secrets.
const (
	RouteNotify       = "/v1/notify"        // GET -> []NotifyTarget
	RouteNotifySet    = "/v1/notify/set"    // POST NotifySetRequest -> Replication; root only
	RouteNotifyDelete = "/v1/notify/delete" // POST NotifyNameRequest -> Replication; root only
	RouteNotifyTest   = "/v1/notify/test"   // POST NotifyNameRequest -> []NotifyTest; root only
)

// Types of a NotifyTarget.
const (
	NotifyMail    = "mail"
	NotifyWebhook = "webhook"
)

// Values of MailSettings.Security.
const (
	MailSTARTTLS = "starttls"
	MailTLS      = "tls"
	MailPlain    = "none"
)

// Values of WebhookSettings.Format.
const (
	FormatPlain      = "plain"
	FormatSlack      = "slack"
	FormatMattermost = "mattermost"
	FormatTeams      = "teams"
	FormatDiscord    = "discord"
	FormatTelegram   = "telegram"
	FormatNtfy       = "ntfy"
	FormatGotify     = "gotify"
)

// NotifySetRequest creates a notification target, or replaces all settings of the one with that name. It needs either
// mail or webhook.
type NotifySetRequest struct {
	Name    string           `json:"name"`
	Mail    *MailSettings    `json:"mail,omitempty"`
	Webhook *WebhookSettings `json:"webhook,omitempty"`
	// Seconds without a message after which a heartbeat is sent; at least 60, or absent for none.
	HeartbeatSeconds int64 `json:"heartbeat_seconds,omitempty"`
	// Certificates in PEM form that are trusted in addition to those of the system.
	CA string `json:"ca,omitempty"`
}

// MailSettings describe the delivery through an SMTP server.
type MailSettings struct {
	Server   string   `json:"server"`             // HOST or HOST:PORT; the default port is 587, 465 or 25, by security
	Security string   `json:"security,omitempty"` // one of "starttls", "tls", "none"; the first by default
	From     string   `json:"from"`
	To       []string `json:"to"`
	User     string   `json:"user,omitempty"`
	Password string   `json:"password,omitempty"` // never returned
}

// WebhookSettings describe the delivery as an HTTP POST request.
type WebhookSettings struct {
	URL     string            `json:"url"`               // returned without user, path and query
	Headers map[string]string `json:"headers,omitempty"` // returned with empty values
	// One of "plain", "slack", "mattermost", "teams", "discord", "telegram", "ntfy", "gotify"; the first by default.
	Format string `json:"format,omitempty"`
	Proxy  string `json:"proxy,omitempty"` // URL of an HTTP or SOCKS5 proxy; returned without user and password
}

// NotifyNameRequest names a notification target.
type NotifyNameRequest struct {
	Name string `json:"name"`
}

// NotifyTarget is a notification target without its secrets, and the state of its deliveries.
type NotifyTarget struct {
	Name             string           `json:"name"`
	Type             string           `json:"type"` // one of "mail", "webhook"
	Mail             *MailSettings    `json:"mail,omitempty"`
	Webhook          *WebhookSettings `json:"webhook,omitempty"`
	HeartbeatSeconds int64            `json:"heartbeat_seconds,omitempty"` // seconds
	CA               string           `json:"ca,omitempty"`                // certificates in PEM form
	LastSent         time.Time        `json:"last_sent,omitzero"`          // time of the last delivery, other than a test
	LastSender       string           `json:"last_sender,omitempty"`       // the host that made it
	Problem          string           `json:"problem,omitempty"`           // why deliveries fail
}

// NotifyTest is the outcome of the test message of one host.
type NotifyTest struct {
	Host    string `json:"host"`
	Problem string `json:"problem,omitempty"` // absent if the target accepted the message
}
