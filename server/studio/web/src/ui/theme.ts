// Light or dark: the system's choice, until the user makes one.

const THEME = "theme";
const systemIsDark = matchMedia("(prefers-color-scheme: dark)");

export const themeEvents = new EventTarget();

function apply(): void {
  const ofSystem = systemIsDark.matches ? "dark" : "light";
  document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? ofSystem;
  themeEvents.dispatchEvent(new Event("change"));
}

export function followTheme(): void {
  apply();
  systemIsDark.addEventListener("change", apply);
}

export function toggleTheme(): void {
  const isDark = document.documentElement.dataset.theme === "dark";
  localStorage.setItem(THEME, isDark ? "light" : "dark");
  apply();
}
