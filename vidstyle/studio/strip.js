// The strip of shots is one tab stop. The arrow keys move within it, and Enter chooses a shot.
const listButtons = () => [...element.querySelectorAll("button")];

// An update from the server makes the chosen shot the tab stop, wherever the focus is.
function moveTabStop() {
  if (!element.contains(document.activeElement)) return;
  for (const button of listButtons()) button.tabIndex = button === document.activeElement ? 0 : -1;
}

// Scrolls only the strip: `scrollIntoView` would also move the page.
function reveal(button) {
  const strip = button.parentElement;
  const left = button.offsetLeft - strip.firstElementChild.offsetWidth - 16;
  const right = button.offsetLeft + button.offsetWidth + 8 - strip.clientWidth;
  if (button.previousElementSibling) {
    strip.scrollLeft = Math.max(Math.min(strip.scrollLeft, left), right);
  }
}

let chosenIndex = 0;
function followUpdate() {
  moveTabStop();
  const index = listButtons().findIndex((button) => button.ariaPressed === "true");
  if (index > 0 && index !== chosenIndex && !element.matches(":focus-within")) {
    reveal(listButtons()[index]);
  }
  chosenIndex = index;
}

element.addEventListener("click", (event) => {
  const button = event.target.closest("button[aria-disabled=false]");
  if (button) trigger("select", { index: listButtons().indexOf(button) });
});
element.addEventListener("keydown", (event) => {
  const buttons = listButtons();
  const index = buttons.indexOf(event.target);
  const last = buttons.length - 1;
  const steps = { ArrowLeft: -1, ArrowRight: 1, PageUp: -10, PageDown: 10, Home: -last, End: last };
  if (!(event.key in steps) || event.altKey) return;
  event.preventDefault();
  const next = buttons[Math.min(Math.max(index + steps[event.key], 0), last)];
  next.focus({ preventScroll: true });
  reveal(next);
});
element.addEventListener("focusin", moveTabStop);
watch("value", followUpdate);
followUpdate();
