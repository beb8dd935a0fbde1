// Stacks the cells of each table that is wider than the text, as on a phone. Otherwise its last columns would be out of sight.

for (const wrapper of document.querySelectorAll(".table-wrapper")) {
  const headings = wrapper.querySelectorAll("th");
  for (const cell of wrapper.querySelectorAll("td")) {
    const heading = headings[cell.cellIndex]?.textContent;
    if (heading) cell.dataset.column = heading;
  }

  const fit = () => {
    wrapper.classList.remove("stacked");
    wrapper.classList.toggle("stacked", wrapper.scrollWidth > wrapper.clientWidth);
  };
  fit();
  // The fonts and the sidebar change the widths too, without a resize of the window.
  new ResizeObserver(() => requestAnimationFrame(fit)).observe(wrapper);
  document.fonts.addEventListener("loadingdone", fit);
}
