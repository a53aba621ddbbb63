import "@patternfly/react-core/dist/styles/base.css";
import { focusManager, QueryClient, QueryClientProvider } from "@tanstack/react-query";
import { createRoot } from "react-dom/client";
import { App } from "./App.tsx";
import "./page.css";
import { followTheme } from "./theme.ts";

followTheme();

// Cockpit keeps the pages that the user has left loaded; they must not poll.
cockpit.addEventListener("visibilitychange", () => focusManager.setFocused(!cockpit.hidden));

// Requests use Cockpit's connection, whether or not the browser considers itself online.
const cache = new QueryClient({
  defaultOptions: { queries: { retry: false, networkMode: "always" }, mutations: { networkMode: "always" } },
});

createRoot(document.getElementById("app") as HTMLElement).render(
  <QueryClientProvider client={cache}>
    <App />
  </QueryClientProvider>,
);
