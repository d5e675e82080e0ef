/** Follows the site's choice of light or dark. This script runs before the first paint. */
function applyTheme(): void {
  try {
    document.documentElement.dataset.theme = localStorage.getItem("vitepress-theme-appearance") ?? "auto";
  } catch {
    // The browser denies access to its storage, so the system's scheme applies.
  }
}

applyTheme();
addEventListener("storage", applyTheme);
