import { init } from 'echarts';

const WIDTH = 760;
const BAR = 26;
const FONT = 'system-ui, sans-serif';

/** Everyone can distinguish blue from grey, also in print; the base has an outline only. Okabe and Ito's blues. */
export const THEMES = {
  light: { text: '#1f2328', ours: '#0072b2', others: '#9a9a9a', base: '#ffffff00' },
  dark: { text: '#e6edf3', ours: '#56b4e9', others: '#7d8590', base: '#ffffff00' },
};

const kindOf = (name) => (name.startsWith('ours') ? 'ours' : /^(bare|no lock)/.test(name) ? 'base' : 'others');

/**
 * Bars beside one another, each with its value.
 *
 * @param bars `{ name, value }`
 * @param format formats a value
 * @returns an SVG
 */
export function barChart({ title, bars, format }, theme) {
  const colours = THEMES[theme];
  const chart = init(null, null, { renderer: 'svg', ssr: true, width: WIDTH, height: 60 + BAR * bars.length });
  chart.setOption({
    animation: false,
    textStyle: { fontFamily: FONT, color: colours.text },
    title: { text: title, left: 0, textStyle: { fontSize: 14, fontWeight: 600, color: colours.text } },
    grid: { left: 210, right: 90, top: 36, bottom: 10 },
    xAxis: { type: 'value', show: false, min: 0 },
    yAxis: {
      type: 'category',
      inverse: true,
      data: bars.map(({ name }) => name),
      axisLine: { show: false },
      axisTick: { show: false },
      axisLabel: { color: colours.text, fontSize: 12, width: 200, overflow: 'truncate' },
    },
    series: [
      {
        type: 'bar',
        barWidth: BAR * 0.6,
        data: bars.map(({ name, value }) => ({
          value,
          label: { formatter: format(value) },
          itemStyle: {
            color: colours[kindOf(name)],
            borderColor: colours.others,
            borderWidth: kindOf(name) === 'base' ? 1.5 : 0,
          },
        })),
        label: { show: true, position: 'right', color: colours.text, fontSize: 12 },
      },
    ],
  });
  const svg = chart.renderToSVGString();
  chart.dispose();
  return `${svg}\n`;
}
