// The color scheme. It follows the system until the user chooses one.
import { redraw } from './view.js';

const KEY = 'flotilla.theme';
const system = matchMedia('(prefers-color-scheme: dark)');

export const theme = { name: '' };

function apply() {
  theme.name = document.documentElement.dataset.theme = localStorage.getItem(KEY) ?? (system.matches ? 'dark' : 'light');
  redraw();
}

export const chosenTheme = () => localStorage.getItem(KEY);

export function chooseTheme(name) {
  localStorage.setItem(KEY, name);
  apply();
}

export const toggleTheme = () => chooseTheme(theme.name === 'dark' ? 'light' : 'dark');

/** Returns the current value of a color in console.css. */
export const color = name => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);

system.addEventListener('change', apply);
apply();
