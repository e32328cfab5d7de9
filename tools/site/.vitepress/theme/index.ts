/** The default theme of VitePress, with the colors of Sluice. */
import DefaultTheme from 'vitepress/theme';
import './sluice.css';

export default DefaultTheme;
