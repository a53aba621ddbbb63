/** Follows the style that is selected in Cockpit's session menu. */
export function followTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)");
  const apply = () => {
    const style = localStorage.getItem("shell:style") ?? "auto";
    document.documentElement.classList.toggle("pf-v6-theme-dark", style === "auto" ? system.matches : style === "dark");
  };
  system.addEventListener("change", apply);
  addEventListener("storage", apply);
  apply();
}
