// Draws a brush stroke over the frame, and sends it to the server when the pointer is released.
// Points are (x, y), both as fractions of the image width.
let points = [];

function addPoint(event) {
  const bounds = element.querySelector("img").getBoundingClientRect();
  const line = element.querySelector("polyline");
  const offset = [event.clientX - bounds.x, event.clientY - bounds.y];
  points.push(offset.map((pixels) => pixels / bounds.width));
  line.parentElement.setAttribute("viewBox", `0 0 1 ${bounds.height / bounds.width}`);
  line.setAttribute("points", points.join(" "));
}

element.addEventListener("pointerdown", (event) => {
  points = [];
  element.setPointerCapture(event.pointerId);
  addPoint(event);
});
element.addEventListener("pointermove", (event) => {
  if (element.hasPointerCapture(event.pointerId)) addPoint(event);
});
element.addEventListener("pointerup", (event) => {
  addPoint(event); // a click needs two points to be drawn
  document.body.classList.add("segmenting");
  trigger("select", { index: points });
});

// page.py calls this when the server has answered.
window.endStroke = () => {
  document.body.classList.remove("segmenting");
  element.querySelector("polyline")?.removeAttribute("points");
};
